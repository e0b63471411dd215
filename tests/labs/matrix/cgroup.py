"""A machine that is a cgroup with its own host name, mounts and qctl files, on the lab's loopback.

It sees this host's files, and a loss of power only kills its processes.
"""

import os
import shutil
import signal
import socket
import struct
import subprocess
import threading
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE

from matrix.api import Client
from matrix.checks import expect, until
from matrix.lab import WORK, lab
from matrix.machine import Machine

# Listing the rows must also work on a host that has none.
CGROUP2 = subprocess.getoutput("findmnt -nf -t cgroup2 -o TARGET") or "/sys/fs/cgroup"


def cgroup_of_lab(process: int) -> Path:
    return Path(CGROUP2, f"matrix-lab-{process}")


def remove_cgroup(cgroup: Path) -> None:
    """Kills its processes first."""
    if cgroup.exists():
        (cgroup / "cgroup.kill").write_text("1")
        events = cgroup / "cgroup.events"
        until("processes to exit", lambda: "populated 0" in events.read_text(), pause=0.01)
        for directory, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(directory)


def listener(path: Path) -> int:
    """Returns the ID of the process that serves this socket."""
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    return int(struct.unpack("3i", credentials)[0])


class Cgroup(Machine):
    def __init__(self, name: str, number: int, networks: tuple[str, ...] = ("lan",)) -> None:
        super().__init__(name, number, networks)
        self.cgroup = cgroup_of_lab(os.getpid()) / name
        # The folder of qctl's state and sockets, and what `spawn` has printed.
        self.files, self.log = self.directory / "files", self.directory / "log"
        self.socket = self.files / "run/qctl.sock"
        self.api = Client(str(self.socket))
        self.environment = {
            "QCTL_HOST_FILES": str(self.files),
            "QCTL_INITIATOR": f"iqn.2026-01.test:{name}",
            "PATH": f"{self.directory}/bin:/usr/local/bin:/usr/sbin:/usr/bin",
        }
        # A script that runs in the new namespaces at each boot, for instance to mount something.
        self.on_boot = ""
        # The process that keeps the namespaces while the machine is on.
        self.init: subprocess.Popen[str] | None = None
        self.switch = threading.Lock()
        self.files.mkdir(exist_ok=True)
        self.log.touch()
        self.install(lab.program)

    @property
    def is_on(self) -> bool:
        return self.init is not None

    def address_on(self, name: str) -> str:
        return f"127.0.0.{self.number}"

    def install(self, program: Path) -> None:
        """Makes this the machine's qctl. Running processes keep the old one."""
        self.program, link = program, self.directory / "bin/qctl"
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(program)

    def use_usual_paths(self) -> None:
        """From its next boot, the machine has its own /run and /var/lib, and qctl uses those."""
        del self.environment["QCTL_HOST_FILES"]
        self.socket = self.files / "run/qctl/qctl.sock"
        self.api = Client(str(self.socket))
        self.on_boot += f"""
            mkdir -p {self.files}/lib {self.files}{WORK}; mount --rbind {WORK} {self.files}{WORK}
            mount --bind {self.files}/lib /var/lib; mount --rbind {self.files}/run /run
        """

    def in_cgroup(self, *words: str) -> list[str]:
        return ["sh", "-c", f'echo $$ >{self.cgroup}/cgroup.procs && exec "$@"', "-", *words]

    def command(self, script: str) -> list[str]:
        assert self.init, f"{self.name} is off"
        enter = f"nsenter --target={self.init.pid} --mount --uts --ipc --cgroup --net".split()
        variables = (f"{name}={value}" for name, value in self.environment.items())
        return self.in_cgroup(*enter, "env", *variables, "sh", "-ec", script)

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        words = self.command(script)
        return subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=300)

    def spawn(self, script: str, log: Path | None = None) -> subprocess.Popen[bytes]:
        """If the script begins with `exec`, signals to the result reach its program."""
        with (log or self.log).open("a") as file:
            words = self.command(script)
            return subprocess.Popen(
                words, stdin=DEVNULL, stdout=file, stderr=file, start_new_session=True
            )

    def connect(self) -> list[str]:
        """Prepares the machine's network, and returns the command that enters it."""
        return []

    def disconnect(self) -> None:
        pass

    def boot(self) -> None:
        self.cgroup.mkdir(parents=True)
        # A monitor moves to the top of the hierarchy, so the machine's cgroup is its top.
        script = f"hostname {self.name}; mount --bind {self.cgroup} {CGROUP2}\n{self.on_boot}\n"
        script += "echo up; exec sleep infinity"
        unshare = "unshare --mount --uts --ipc --cgroup sh -ec".split()
        words = self.in_cgroup(*self.connect(), *unshare, script)
        self.init = subprocess.Popen(words, stdin=DEVNULL, stdout=PIPE, text=True)
        is_up = self.init.stdout and "up\n" in self.init.stdout
        expect(is_up, f"{self.name} does not boot")

    def power_off(self) -> None:
        with self.switch:
            if self.init:
                self.freeze(True)
                # A kill would close the connections, so the cables go first.
                self.disconnect()
                remove_cgroup(self.cgroup)
                self.init.communicate()
                self.init = None
                shutil.rmtree(self.files / "run", ignore_errors=True)

    def freeze(self, is_frozen: bool) -> None:
        (self.cgroup / "cgroup.freeze").write_text(str(int(is_frozen)))

    def start_service(self) -> None:
        self.spawn("exec qctl witness serve" if self.is_witness else "exec qctl serve")

    def service(self) -> int:
        return listener(self.socket)

    def processes(self) -> list[int]:
        found: list[int] = []
        for directory, _, _ in os.walk(self.cgroup):
            with suppress(OSError):
                found += map(int, Path(directory, "cgroup.procs").read_text().split())
        return found

    def signal_programs(self, names: set[str], number: signal.Signals) -> None:
        for process in self.processes():
            with suppress(OSError):
                if Path(f"/proc/{process}/comm").read_text().strip() in names:
                    os.kill(process, number)

    def inside(self, path: str | Path) -> Path:
        """Returns the path by which the lab reaches a file of the running machine."""
        assert self.init, f"{self.name} is off"
        return Path(f"/proc/{self.init.pid}/root{path}")

    def logs(self) -> str:
        return self.sh(f"cat {self.files}/state/service.log 2>/dev/null || :")

    def report(self, folder: Path) -> None:
        shutil.copy(self.log, folder / f"{self.name}.log")
        super().report(folder)
