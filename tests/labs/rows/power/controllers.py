"""A power switch, and the simulated management controllers in front of it."""

import base64
import json
import ssl
import threading
import time
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from subprocess import DEVNULL
from typing import NamedTuple

from matrix.cgroup import Cgroup
from matrix.checks import run, until
from matrix.lab import WORK
from matrix.machine import Machine

FOLDER = WORK / "bmc"
POWER, REQUESTS = FOLDER / "power", FOLDER / "requests"
PASSWORD = "lab-pw-29173"

# ipmi_sim calls this with the arguments `ADDRESS get power` or `ADDRESS set power 0|1`.
CHASSIS = f"""#!/bin/sh
case "$2 $3" in
  'get power') echo "power:$(cat {POWER})" ;;
  'set power') echo "$4" >>{REQUESTS} ;;
esac
"""
LAN = f"""name "b"
set_working_mc 0x20
startlan 1
  addr 127.0.0.1 623
  priv_limit admin
  allowed_auths_admin md5
  allowed_auths_user md5
  guid 00000000000000000000000000000002
endlan
chassis_control "{FOLDER}/chassis 0x20"
user 2 true "admin" "{PASSWORD}" admin 10 md5
"""
COMMANDS = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x80 1 1\nmc_enable 0x20\n"
SYSTEMS = "/redfish/v1/Systems"
RESET = f"{SYSTEMS}/1/Actions/ComputerSystem.Reset"


class Switch:
    """Carries out the lines of `REQUESTS`. A machine that gets power does not boot by itself."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        # A stuck switch ignores requests, and a slow one holds them back.
        self.is_stuck = self.is_slow = False
        self.off_requests = 0
        self.off_times: list[float] = []
        FOLDER.mkdir()
        POWER.write_text("1")
        REQUESTS.touch()
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        with REQUESTS.open() as requests:
            while True:
                time.sleep(0.02)
                if request := requests.readline().strip():
                    self.handle(request)

    def handle(self, request: str) -> None:
        is_ignored = self.is_stuck
        self.off_requests += request == "0"
        if is_ignored:
            return
        while self.is_slow:
            time.sleep(0.1)
        if request == "0":
            self.machine.power_off()
            self.off_times.append(time.monotonic())
        (new := FOLDER / "new").write_text(request)
        new.rename(POWER)


def has_power() -> bool:
    return POWER.read_text() == "1"


class Controller(NamedTuple):
    # The agent, and its own parameters.
    device: str
    stop: Callable[[], None]


def ipmi() -> Controller:
    (bmc := Cgroup("bmc", 50)).boot()
    for name, text in ("chassis", CHASSIS), ("lan.conf", LAN), ("commands", COMMANDS):
        bmc.write(FOLDER / name, text)
    bmc.spawn(f"cd {FOLDER}; exec ipmi_sim -n -c lan.conf -f commands -s .")
    until("ipmi_sim to listen", lambda: bmc.sh("ss -Hlnu sport = 623"))
    return Controller("fence_ipmilan lanplus=1 cipher=3", bmc.power_off)


class Redfish(BaseHTTPRequestHandler):
    """Has the few resources that fence_redfish uses."""

    def do_GET(self) -> None:
        documents: dict[str, object] = {
            "/redfish/v1": {"Systems": {"@odata.id": SYSTEMS}},
            SYSTEMS: {"Members": [{"@odata.id": f"{SYSTEMS}/1"}]},
            f"{SYSTEMS}/1": {
                "PowerState": "On" if has_power() else "Off",
                "Actions": {"#ComputerSystem.Reset": {"target": RESET}},
            },
        }
        self.reply(documents.get(self.path))

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        power = {"On": "1", "ForceOff": "0"}.get(request["ResetType"])
        if is_valid := self.is_authorized() and self.path == RESET and power:
            with REQUESTS.open("a") as requests:
                print(power, file=requests)
        self.reply({} if is_valid else None)

    def is_authorized(self) -> bool:
        login = base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
        return self.headers.get("Authorization") == f"Basic {login}"

    def reply(self, document: object) -> None:
        status = HTTPStatus.NOT_FOUND if document is None else HTTPStatus.OK
        self.send_response_only(status if self.is_authorized() else HTTPStatus.UNAUTHORIZED)
        self.end_headers()
        self.wfile.write(json.dumps(self.is_authorized() and document or {}).encode())


def redfish() -> Controller:
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bmc".split()
    run("openssl", *request, "-keyout", "key", "-out", "certificate", cwd=FOLDER, stderr=DEVNULL)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(FOLDER / "certificate", FOLDER / "key")
    server = ThreadingHTTPServer(("127.0.0.1", 443), Redfish)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    def stop() -> None:
        server.shutdown()
        server.server_close()

    return Controller("fence_redfish ssl_insecure=1", stop)
