"""Machines that are played as folders and processes, with an emulated disk, all on the loopback."""

import ctypes
import http.client
import json
import os
import signal
import socket
import struct
import subprocess
from pathlib import Path

from browser import until

PR_SET_CHILD_SUBREAPER = 36
TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def stat(process):
    """The fields of /proc/PID/stat, from the state on."""
    return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()


def descendants(*roots):
    """The living processes below these."""
    children = {}
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            state, parent, *_ = stat(entry.name)
        except (OSError, ValueError):
            continue
        if state != "Z":
            children.setdefault(int(parent), []).append(int(entry.name))
    found, parents = [], list(roots)
    while parents:
        below = children.get(parents.pop(), [])
        found += below
        parents += below
    return found


def send(processes, what):
    for process in processes:
        try:
            os.kill(process, what)
        except ProcessLookupError:
            pass


class Cluster:
    def __init__(self, program, folder):
        # Services detach themselves. They stay below this process, which ends only what it finds there.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        self.program, self.folder = program, folder

    def disk(self, name):
        """Serves a new disk from a machine of this name, and returns how nodes reach it."""
        options = [f"--file={self.folder}/{name}.blocks", "--size=64MiB", "--listen=127.0.0.1:0"]
        target = self.start(name, "target", "serve", "--accept-no-authentication", *options)
        return next(event["url"] for event in map(json.loads, target.stdout) if "url" in event)

    def begin(self, names):
        disk = self.disk("disk")
        high, low = divmod(os.getpid() % 65536, 256)
        for number, name in enumerate(names, 1):
            own = [f"--name={name}", f"--address=127.{high}.{low}.{number}:47100"]
            if number == 1:
                self.qctl(name, "cluster", "create", "alpha", f"--disk={disk}", *own)
            else:
                self.qctl(name, "cluster", "join", *own, given=self.qctl(names[0], "cluster", "invite")["token"])

    def environment(self, machine):
        return {
            **os.environ,
            "QCTL_HOST_FILES": str(self.folder / machine),
            "QCTL_INITIATOR": f"iqn.2026-01.local.qctl:{machine}",
        }

    def start(self, machine, *words, **variables):
        """A qctl that keeps running."""
        return subprocess.Popen(
            [self.program, "--json", *words],
            env={**self.environment(machine), **variables},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def run(self, machine, *words, given=""):
        return subprocess.run(
            [self.program, *words],
            env=self.environment(machine),
            input=given,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    def qctl(self, machine, *words, given="", codes=(0,)):
        ended = self.run(machine, "--json", *words, given=given)
        assert ended.returncode in codes, f"qctl {' '.join(words)}: {ended.stdout}{ended.stderr}"
        return json.loads(ended.stdout)

    def status(self, machine):
        return self.qctl(machine, "status", codes=(0, 36))

    def connect(self, machine):
        connection = http.client.HTTPConnection("qctl")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(self.folder / machine / "run/qctl.sock"))
        return connection

    def service(self, machine):
        with self.connect(machine).sock as sock:
            return struct.unpack("3i", sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]

    def cpu_seconds(self, service):
        fields = stat(service)
        return (int(fields[11]) + int(fields[12])) / TICKS_PER_S

    def processes(self, machine):
        def is_of_machine(process):
            try:
                return f"QCTL_HOST_FILES={self.folder / machine}".encode() in Path(
                    f"/proc/{process}/environ"
                ).read_bytes().split(b"\0")
            except OSError:
                return False

        own = list(filter(is_of_machine, descendants(os.getpid())))
        return {*own, *descendants(*own)}

    def freeze(self, machine):
        """Like a loss of power, this closes no connection."""
        send(self.processes(machine), signal.SIGSTOP)

    def kill(self, machine):
        until(f"{machine} is off", lambda: send(left := self.processes(machine), signal.SIGKILL) or not left)

    def end(self):
        until("all processes have ended", lambda: send(left := descendants(os.getpid()), signal.SIGKILL) or not left)
        # As root, each monitor has made a control group that is named after its socket.
        name = str(self.folder).strip("/").replace("/", "-")
        for root in ("/sys/fs/cgroup/qctl", "/sys/fs/cgroup/unified/qctl"):
            for group in Path(root).glob(f"{name}-*"):
                for below, _, _ in os.walk(group, topdown=False):
                    events = Path(below, "cgroup.events")
                    until(f"{below} is empty", lambda events=events: "populated 0" in events.read_text())
                    os.rmdir(below)
