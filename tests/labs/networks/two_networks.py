"""The cluster of network-lab, whose machines have two networks."""

import http.client
import json
import re
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from lab import WORK, expect, run, until
from machines import Machine, Site, ip
from workload import Workload

NETWORKS = {"front": "10.1.0", "back": "10.2.0"}


class Host:
    """A machine with an interface in each of the two networks."""

    def __init__(self, machine: Machine, name: str, number: int, is_witness: bool) -> None:
        self.machine, self.name, self.number, self.is_witness = machine, name, number, is_witness
        self.addresses: dict[str, str] = {}
        for network, prefix in NETWORKS.items():
            port, mac = f"{name}-{network}", f"02:00:00:00:01:{number:02x}"
            ip([
                f"link add {port} type veth peer name {network} address {mac} netns {machine.name}",
                f"link set {port} master {network} up",
            ])
            # Without offloads, the switch sees each packet at its size on a wire.
            self.ip(f"link set {network} up gso_max_segs 1")
            self.set_address(network, f"{prefix}.{number}")

    def ip(self, line: str) -> None:
        ip([line], "-netns", self.machine.name)

    def set_address(self, network: str, address: str) -> None:
        self.addresses[network] = address
        self.ip(f"address flush dev {network}")
        self.ip(f"address add {address}/24 dev {network}")

    def unplug(self, network: str) -> None:
        """Pulls a cable. The interface then loses its address, as under systemd-networkd."""
        ip([f"link set {self.name}-{network} down"])
        self.ip(f"address flush dev {network}")

    def plug_in(self, network: str) -> None:
        ip([f"link set {self.name}-{network} up"])
        self.set_address(network, self.addresses[network])

    def options(self) -> list[str]:
        return [f"--name={self.name}", *(f"--address={one}" for one in self.addresses.values())]

    def qctl(self, line: str) -> str:
        return self.machine.qctl(*line.split())

    def attempt(self, line: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            self.machine.command(*line.split()),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def output(self, line: str) -> str:
        return self.attempt(line).communicate(timeout=180)[0]

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.machine.qctl("--json", "status", check=False) or "{}"))

    def time_change(self) -> float:
        """Makes a change over HTTP, so that the time does not include the start of a program."""
        client, began = http.client.HTTPConnection("qctl"), time.monotonic()
        with socket.socket(socket.AF_UNIX) as client.sock:
            client.sock.connect(str(self.machine.directory / "run/qctl.sock"))
            change = {"entries": {"apps/lab/time": str(began)}}
            client.request("POST", "/v1/config", json.dumps(change))
            reply = client.getresponse()
            expect(reply.status == http.client.OK, f"a change has failed: {reply.read()!r}")
        return time.monotonic() - began

    def until_serving(self) -> None:
        until(f"the service of {self.name}", lambda: "role" in self.status())

    def until_advised(self, pattern: str) -> re.Match[str]:
        def find() -> re.Match[str] | None:
            return re.search(pattern, self.output("status").partition("NEXT")[2])

        found: re.Match[str] = until(f"{self.name} to advise {pattern}", find, 60, 0.5)
        return found


def forward(ports: list[str], is_on: bool) -> None:
    """Makes ports of a switch drop or forward all packets, while they keep their links."""
    # A port without a link is disabled already, and refuses to be enabled.
    lines = "".join(f"link set dev {port} state {3 * is_on}\n" for port in ports)
    subprocess.run(["bridge", "-force", "-batch", "-"], input=lines.encode(), capture_output=True)


class Cluster:
    def __init__(self, site: Site, layout: str) -> None:
        self.site, self.layout = site, layout
        for network in NETWORKS:
            run("ip", "link", "add", network, "up", "type", "bridge")
        self.hosts = [
            Host(machine, name, number, layout == "witness" and name == "c")
            for number, (machine, name) in enumerate(zip(site.nodes, "abc", strict=False), 1)
        ]
        self.nodes = [host for host in self.hosts if not host.is_witness]
        self.group = Workload(Path(WORK) / "web")
        self.alerts = Path(WORK) / "alerts"

    def create(self) -> None:
        first = self.nodes[0]
        disk = [f"--disk={self.site.serve()}"] if self.layout == "disk" else []
        first.machine.qctl("cluster", "create", "alpha", *first.options(), *disk)
        for host in self.hosts[1:]:
            self.invite(host)
        first.machine.qctl("group", "create", "web", "--", *self.group.command())
        first.qctl("group set web moves_max=60")
        program = Path(WORK) / "alert"
        program.write_text(f'#!/bin/sh\necho "$QCTL_TEXT" >>{self.alerts}\n')
        program.chmod(0o755)
        self.alerts.touch()
        first.qctl(f"alert set log program={program} events=conditions")
        self.until_healthy()

    def invite(self, host: Host) -> None:
        token = self.nodes[0].qctl("cluster invite" + " --witness" * host.is_witness)
        noun = "witness" if host.is_witness else "cluster"
        host.machine.qctl(noun, "join", *host.options(), stdin=token)

    def until_healthy(self) -> None:
        def is_healthy() -> bool:
            return all(node.status().get("healthy") for node in self.nodes)

        until("a healthy cluster", is_healthy, 90, 0.5)

    def until_alerted(self, words: str) -> None:
        until(f"an alert with {words!r}", lambda: words in self.alerts.read_text())

    def named(self, name: str) -> Host:
        return next(host for host in self.hosts if host.name == name)

    def owner(self) -> Host:
        return self.named(until("an owner", lambda: self.nodes[0].status().get("owner")))

    def other(self, host: Host) -> Host:
        return next(node for node in self.nodes if node is not host)

    def power_off(self, *hosts: Host) -> None:
        forward([f"{host.name}-{network}" for host in hosts for network in NETWORKS], False)
        self.site.power_off([host.machine for host in hosts])

    def power_on(self, *hosts: Host) -> None:
        forward([f"{host.name}-{network}" for host in hosts for network in NETWORKS], True)
        for host in hosts:
            if host.is_witness:
                host.machine.spawn(host.machine.directory / "witness.log", "witness", "serve")
            else:
                self.site.power_on([host.machine])

    def check_failover(self) -> None:
        self.until_healthy()
        self.group.until_runs_after(time.monotonic())
        victim = self.named(self.group.last().node)
        self.power_off(victim)
        self.group.until_runs_after(time.monotonic())
        self.power_on(victim)
        self.until_healthy()
        self.group.check_never_ran_twice()
        for node in self.nodes:
            self.nodes[0].qctl(f"node clear {node.name}")
