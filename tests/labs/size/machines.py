"""Machines made of a network namespace and a cgroup, on the bridge of an isolated lab."""

import ctypes
import json
import os
import shutil
import socket
import struct
import subprocess
import time
from pathlib import Path

from lab import WORK, expect, run, until

CGROUP2 = subprocess.check_output(
    ["findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET"], text=True
).strip()
CGROUPS = Path(CGROUP2) / f"size-lab-{os.getpid()}"

# Above the real-time priority of qctl's threads.
SWITCH_PRIORITY = 40

# A monitor moves to the top of the hierarchy, so each machine sees its own cgroup as the top.
ENTER = """echo $$ >"$1/cgroup.procs" && exec unshare --cgroup --mount \
    sh -c 'mount --bind "$1" "$2" && shift 2 && exec "$@"' - "$@" """


def ip(lines: list[str], *options: str) -> None:
    run("ip", *options, "-batch", "-", input="\n".join(lines) + "\n")


class Machine:
    def __init__(self, program: Path, name: str, number: int) -> None:
        self.program, self.name, self.is_on = program, name, True
        self.address, self.mac = f"192.0.2.{number}", f"02:00:00:00:00:{number:02x}"
        self.directory, self.cgroup = Path(WORK) / name, CGROUPS / name

    def command(self, *words: str) -> list[str]:
        return [
            *("nsenter", f"--net=/run/netns/{self.name}"),
            *("sh", "-c", ENTER, "-", str(self.cgroup), CGROUP2),
            *("env", f"QCTL_HOST_FILES={self.directory}"),
            f"QCTL_INITIATOR=iqn.2026-01.test:{self.name}",
            *(str(self.program), *words),
        ]

    def qctl(self, *words: str, stdin: str = "", check: bool = True) -> str:
        done = subprocess.run(
            self.command(*words), input=stdin, capture_output=True, text=True, timeout=180
        )
        what = f"qctl {' '.join(words)} on {self.name}: {done.stdout}{done.stderr}"
        expect(done.returncode == 0 or not check, what)
        return done.stdout

    def spawn(self, log: Path, *words: str) -> int:
        with log.open("a") as file:
            return subprocess.Popen(
                self.command(*words), stdin=subprocess.DEVNULL, stdout=file, stderr=file
            ).pid

    def service(self) -> int:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(self.directory / "run/qctl.sock"))
            credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        return int(struct.unpack("3i", credentials)[0])

    def freeze(self, is_frozen: bool) -> None:
        (self.cgroup / "cgroup.freeze").write_text(str(int(is_frozen)))


class Usage:
    """The counters of a node's service, and the packets in and out of its machine."""

    def __init__(self, node: Machine) -> None:
        pid, clock = node.service(), ctypes.c_int()
        failed = ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock))
        expect(not failed, f"the service of {node.name} has exited")
        self.time, self.cpu = time.monotonic(), time.clock_gettime(clock.value)
        counters = Path(f"/proc/{pid}/net/dev").read_text().split("eth0:")[1].split()
        self.packets = int(counters[1]) + int(counters[9])
        self.status = Path(f"/proc/{pid}/status").read_text()

    def megabytes(self, field: str) -> float:
        return round(int(self.status.split(f"{field}:")[1].split()[0]) * 1024 / 1e6, 1)

    def since(self, before: "Usage") -> dict[str, float]:
        seconds = self.time - before.time
        return {
            "packets_per_s": round((self.packets - before.packets) / seconds, 1),
            "cpu_percent": round(100 * (self.cpu - before.cpu) / seconds, 3),
            "rss_mb": self.megabytes("VmRSS"),
            "anonymous_mb": self.megabytes("RssAnon"),
        }


def kill(cgroups: list[Path]) -> None:
    for cgroup in cgroups:
        (cgroup / "cgroup.kill").write_text("1")
    events = [cgroup / "cgroup.events" for cgroup in cgroups]
    until("processes to exit", lambda: all("populated 0" in one.read_text() for one in events))


class Site:
    """The nodes and their disk array."""

    def __init__(self, program: Path, count: int) -> None:
        self.nodes = [Machine(program, f"n{number}", number) for number in range(1, count + 1)]
        self.array = Machine(program, "array", 200)
        CGROUPS.mkdir()

    def build(self) -> None:
        machines = [*self.nodes, self.array]
        for machine in machines:
            machine.cgroup.mkdir()
            machine.directory.mkdir()
            name, mac = machine.name, machine.mac
            ip([
                f"netns add {name}",
                f"link add {name} type veth peer name eth0 address {mac} netns {name}",
                f"link set {name} addrgenmode none",
                f"link set {name} master lan up",
            ])
            # Packets for a machine that is off must not be flooded to all others.
            run("bridge", "fdb", "replace", mac, "dev", name, "master", "static")
            lines = [
                "link set lo up",
                "link set eth0 addrgenmode none",
                f"address add {machine.address}/24 dev eth0",
                "link set eth0 up",
            ]
            # All namespaces share the kernel's limit of 1,024 learned neighbours.
            for other in machines:
                lines += [f"neigh add {other.address} lladdr {other.mac} nud permanent dev eth0"]
            ip(lines, "-netns", name)

    def serve(self) -> str:
        """Starts the array, and returns the name of its disk."""
        log, blocks = self.array.directory / "log", self.array.directory / "blocks"
        options = (f"--file={blocks}", "--size=256MiB", f"--listen={self.array.address}")
        serve = ("--json", "target", "serve", "--accept-no-authentication")
        pid = self.array.spawn(log, *serve, *options)
        # A real array does not compete with the nodes for processors.
        os.setpriority(os.PRIO_PROCESS, pid, -15)
        lines = until(
            "the target to listen",
            lambda: [line for line in log.read_text().split("\n")[:-1] if '"url"' in line],
        )
        return str(json.loads(lines[0])["url"])

    def cut_network(self, seconds: float) -> float:
        """Keeps the nodes from reaching each other, but not from reaching the array.

        Returns the time until the last node was connected again.
        """
        # The nodes' own priorities would starve this process, and so extend the cut by seconds.
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(SWITCH_PRIORITY))
        try:
            began = time.monotonic()
            self.set_isolation("on")
            time.sleep(seconds)
            self.set_isolation("off")
            return time.monotonic() - began
        finally:
            os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))

    def set_isolation(self, state: str) -> None:
        ip([f"link set {node.name} type bridge_slave isolated {state}" for node in self.nodes])

    def power_off(self, nodes: list[Machine]) -> None:
        # Disable the switch ports first, because a kill would close the connections to the array.
        ip([f"link set {node.name} type bridge_slave state 0" for node in nodes])
        kill([node.cgroup for node in nodes])
        for node in nodes:
            shutil.rmtree(node.directory / "run")
            node.is_on = False

    def power_on(self, nodes: list[Machine]) -> None:
        ip([f"link set {node.name} type bridge_slave state 3" for node in nodes])
        for node in nodes:
            node.spawn(node.directory / "state/service.log", "serve")
            node.is_on = True

    def remove(self) -> None:
        kill([CGROUPS])
        for directory, _, _ in os.walk(CGROUPS, topdown=False):
            os.rmdir(directory)

    def dismantle(self) -> None:
        """Frees the names of a removed site, so that the lab can build another."""
        for machine in *self.nodes, self.array:
            ip([f"link delete {machine.name}", f"netns delete {machine.name}"])
            shutil.rmtree(machine.directory)
