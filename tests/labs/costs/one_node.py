"""What many groups or health checks cost one node. `qctl status` fails unless all are online."""

import os
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

from costs.usage import Cost, kibibytes, processor_seconds, rates, report
from matrix.cgroup import listener
from matrix.single_node import Node, single_node

CHECK_INTERVAL_S = 5
CHECKS_MEASURED_S = 20
RESOURCES_PER_GROUP = 50
GROUPS_PER_WRITER = 20
# Outlasts the lease, and the thaw after it.
HANG_S = 8
WRITER = """import os, sys, time
file = os.open(f"{sys.argv[0]}.{os.getpid()}", os.O_CREAT | os.O_WRONLY)
while True:
    os.pwrite(file, b"%20.6f" % time.monotonic(), 0)
    time.sleep(0.003)
"""


def memory(program: Path, groups: int) -> None:
    """The memory of the service, the monitor and the keepers, without that of the commands."""
    with single_node(program) as node:
        for count in sorted({1, min(100, groups), groups}):
            node.add_groups(["sleep 3600"] * (count - node.groups))
            node.qctl("status")
            service, monitor = node.service(), listener(node.directory / "run/monitor.sock")
            children = Path(f"/proc/{monitor}/task/{monitor}/children").read_text()
            keepers = list(map(int, children.split()))
            everything = [service, monitor, *keepers]
            roles = dict(service=[service], monitor=[monitor], keepers=keepers, private=everything)
            used = {role: kibibytes(one, "smaps_rollup", "Pss_Anon") for role, one in roles.items()}
            used["page_tables"] = kibibytes(everything, "status", "VmPTE")
            used["program"] = kibibytes([service], "status", "RssFile")
            report(groups=count, **{f"{name}_mb": kib / 1024 for name, kib in used.items()})


def freeze(program: Path, groups: int) -> None:
    """When the first and the last group stop after the service has hung. The lease is 2.4 s."""
    with single_node(program) as node:
        (script := node.directory / "writer").write_text(WRITER)
        writer, numbers = f"{sys.executable} {script}", range(groups)
        node.add_groups(["sleep 3600" if one % GROUPS_PER_WRITER else writer for one in numbers])
        node.qctl("status")
        for _ in range(3):
            time.sleep(HANG_S)
            service, began = node.service(), time.monotonic()
            os.kill(service, signal.SIGSTOP)
            time.sleep(HANG_S)
            stops = [float(file.read_text()) - began for file in node.directory.glob("writer.*")]
            os.kill(service, signal.SIGCONT)
            report(first_ms=round(1000 * min(stops)), last_ms=round(1000 * max(stops)))


class Server:
    """Counts connections, and responds to each request with status 200."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=4096)
        self.port: int = self.listener.getsockname()[1]
        self.connections = 0
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            with self.listener.accept()[0] as client, suppress(ConnectionError):
                self.connections += 1
                if client.recv(4096):
                    client.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")

    def counters(self, service: int) -> Cost:
        return {"checks_per_s": self.connections, "cpu_percent": 100 * processor_seconds(service)}


def configure_checks(node: Node, count: int, check: str) -> None:
    """Applies one group at a time, so that the starts do not overload the machine."""
    for first in range(0, count, RESOURCES_PER_GROUP):
        lines = [f"[groups.g{first}]"]
        for number in range(first, min(count, first + RESOURCES_PER_GROUP)):
            lines += [f"[groups.g{first}.resources.r{number}]", 'kind = "command"']
            lines += ['parameters.command = "sleep 3600"']
            if check:
                lines += [f'check = "{check}"', f"check_interval_s = {CHECK_INTERVAL_S}"]
        node.apply(lines)


def bare_loop_percent(port: int, scheme: str, count: int) -> float:
    """Returns the share of a core for one interval's connections, made in 20 batches."""
    used = time.thread_time()
    for batch in range(20):
        for _ in range(batch, count, 20):
            with socket.socket() as client:
                client.connect(("127.0.0.1", port))
                if scheme == "http":
                    client.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    client.recv(4096)
        time.sleep(CHECK_INTERVAL_S / 20)
    return round(100 * (time.thread_time() - used) / CHECK_INTERVAL_S, 3)


def checks(program: Path, resources: int) -> None:
    """The service's processor time without and with health checks, next to a bare Python loop."""
    server = Server()
    with single_node(program) as node:
        for scheme in "", "tcp", "http":
            configure_checks(node, resources, scheme and f"{scheme}://localhost:{server.port}")
            time.sleep(CHECK_INTERVAL_S)
            (cost,) = rates(server.counters, [node.service()], CHECKS_MEASURED_S).values()
            node.qctl("status")
            if scheme:
                cost["bare_loop_percent"] = bare_loop_percent(server.port, scheme, resources)
            report(check=scheme or "none", **cost)
