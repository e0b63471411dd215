"""Hosts that share disks, and on which a procedure types the commands of its page.

A host is a name, an initiator, and its own /run and /var/lib. All hosts share the lab's network and
its private copies of /etc, /usr and /tmp, so that commands can use the paths that the pages name.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Self, TypeVar

from manual_pages import Command, Failure, Variant, compare

T = TypeVar("T")
Line = Command | Variant | str

PATIENCE_S = 120
WORK = Path("/mnt")
STARTS = Path("/tmp/starts")
NUMBERS = {"a": 1, "b": 2, "c": 3}
ADDRESSES = ["192.0.2.1", "192.0.2.7", "198.51.100.7"]
SHORTER = {
    "--duration 10m": "--duration 4s",
    "--defend 10m": "--defend 2s",
    "--runs 20": "--runs 1",
}
DISK_NAME = re.compile(r"/dev/mapper/(\w+)|/dev/disk/by-id/wwn-0x6001\.\.\.|/dev/sdb\b|\bDISKS?\b")
EMULATED_NAME = re.compile(r"""['"]emu:/tmp/(\w+)\?nexus=(\w+)['"]""")

SCRIPTS = {
    "/usr/local/bin/db-server": f"""echo "$(hostname) $$ ${{QCTL_EPOCH-}}" >>{STARTS}
        exec sleep 1000""",
    "/usr/local/bin/cargo": """until [ "$1" = --example ]; do shift; done
        example=$2; shift 3; exec /usr/local/bin/examples/"$example" "$@" """,
    "/usr/local/bin/on-host": f"""host=$1; shift
        mkdir -p {WORK}/hosts/"$host"/run {WORK}/hosts/"$host"/lib
        export QCTL_INITIATOR=iqn.2026-01.com.example:$host
        exec unshare --mount --uts sh -ec 'hostname "$0"; mount --bind {WORK}/hosts/"$0"/run /run
            mount --bind {WORK}/hosts/"$0"/lib /var/lib
            exec bash -o pipefail -c "$1"' "$host" "$1" """,
    "/usr/local/bin/ssh-to-b": 'for last; do :; done; exec on-host b "$last"',
}


def shell(line: str) -> None:
    subprocess.run(line, shell=True, check=True)


def prepare(program: Path, examples: Path) -> None:
    """Installs the programs in the lab's namespaces, where /etc and /usr become private."""
    names = ["leader", "daemon", "job_queue", "fence", "counter_store"]
    files = {Path("/usr/local/bin/examples", name): (examples / name).open("rb") for name in names}
    files[Path("/usr/bin/qctl")] = program.open("rb")
    shell(f"mount -t tmpfs lab {WORK}; mount -t tmpfs lab /tmp; mount -t tmpfs lab /var/tmp")
    for top in ("etc", "usr"):
        upper, work = WORK / top, WORK / f"{top}-work"
        layers = f"lowerdir=/{top},upperdir={upper},workdir={work}"
        shell(f"mkdir {upper} {work}; mount -t overlay -o {layers} lab /{top}")
    for path, file in files.items():
        path.parent.mkdir(exist_ok=True)
        with file, path.open("wb") as copy:
            shutil.copyfileobj(file, copy)
        path.chmod(0o755)
    for name, script in SCRIPTS.items():
        Path(name).write_text(f"#!/bin/sh\n{script}\n")
        Path(name).chmod(0o755)
    shell(
        "ip link set lo up" + "".join(f"; ip address add {address} dev lo" for address in ADDRESSES)
    )


def until(what: str, check: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while not (found := check()):
        if time.monotonic() > deadline:
            raise Failure(f"not within {PATIENCE_S} s: {what}")
        time.sleep(0.1)
    return found


def expect(is_true: object, what: str) -> None:
    if not is_true:
        raise Failure(f"not true: {what}")


class Process:
    """A command line that runs on a host."""

    def __init__(self, host: str, text: str, output: Path) -> None:
        self.title, self.output = f"{host}$ {text}", output
        # With `exec`, signals reach the program itself.
        is_simple = text.startswith(("qctl ", "cargo ")) and " && " not in text
        environment = {
            "PATH": "/usr/local/bin:/usr/bin:/usr/sbin:/bin:/sbin",
            "QCTL_SSH_COMMAND": "ssh-to-b",
        }
        with output.open("w") as file:
            self.child = subprocess.Popen(
                ["/usr/local/bin/on-host", host, f"exec {text}" if is_simple else text],
                cwd="/tmp",
                env=environment,
                stdin=subprocess.PIPE,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )

    def printed(self) -> str:
        return self.output.read_text(errors="replace")

    def until(self, pattern: str, count: int = 1) -> list[str]:
        """Waits until the output has `count` matches, and returns all."""

        def matches() -> list[str] | None:
            has_ended = self.child.poll() is not None
            found = re.findall(pattern, self.printed(), re.MULTILINE)
            expect(len(found) >= count or not has_ended, f"{self.title} prints /{pattern}/")
            return found if len(found) >= count else None

        return until(f"{self.title} prints /{pattern}/", matches)

    def enter(self, line: str) -> None:
        assert self.child.stdin
        os.write(self.child.stdin.fileno(), f"{line}\n".encode())

    def wait(self) -> int:
        try:
            return self.child.wait(5 * PATIENCE_S)
        except subprocess.TimeoutExpired:
            raise Failure(f"does not end: {self.title}") from None

    def stop(self, number: int = signal.SIGTERM) -> int:
        self.child.send_signal(number)
        return self.wait()


class Lab:
    """The hosts and disks of one run of a procedure. `kind` is `emu` or `iscsi`."""

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.typed: set[Command] = set()
        self.notes: list[str] = []
        self.processes: list[Process] = []
        self.targets: dict[str, Process] = {}
        self.ports: dict[str, int] = {}

    def __enter__(self) -> Self:
        shell(f"rm -rf /tmp/* /var/tmp/* {WORK}/hosts; mkdir {WORK}/hosts; touch {STARTS}")
        return self

    def __exit__(self, _kind: object, _error: object, _trace: TracebackType | None) -> None:
        # The targets came first and go last, so that an owner can stop cleanly.
        for process in reversed(self.processes):
            process.child.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.child.wait(5)
            process.child.kill()
            process.child.wait()

    def serve(self, name: str, options: str, size: str = "64MiB") -> None:
        """Starts the iSCSI target of a disk."""
        target = f"iqn.2026-01.com.example:{name}"
        line = "qctl target serve --accept-no-authentication"
        line += f" --file /tmp/{name} --size {size} --iqn {target} {options}"
        self.targets[name] = self.start("array", line)
        self.targets[name].until("iscsi://")

    def create(self, name: str, size: str = "64MiB", options: str = "") -> None:
        """Creates a blank disk. A target gets `options` and two addresses; `disk` names one."""
        port = self.ports.setdefault(name, 3261 + len(self.ports))
        if self.kind == "iscsi":
            self.serve(name, f"--listen 127.0.0.1:{port} --listen 127.0.0.2:{port} {options}", size)
        else:
            disk = f"'emu:/tmp/{name}?nexus=maker&size={size}'"
            self.run(
                "array", f"qctl disk pr register {disk} --key 0x1 && qctl disk pr unregister {disk}"
            )

    def disk(self, host: str, name: str = "quorum") -> str:
        if name not in self.ports:
            self.create(name)
        if self.kind == "iscsi":
            return f"iscsi://127.0.0.1:{self.ports[name]}/iqn.2026-01.com.example:{name}/0"
        return f"'emu:/tmp/{name}?nexus={host}'"

    def start(self, host: str, line: Line) -> Process:
        """Types a line on a host, and leaves it running."""
        if not isinstance(line, str):
            self.typed.add(line if isinstance(line, Command) else line.of)
        text = line if isinstance(line, str) else line.text
        if self.kind == "iscsi":
            text = EMULATED_NAME.sub(lambda name: self.disk(name[2], name[1]), text)
        text = DISK_NAME.sub(lambda name: self.disk(host, name[1] or "quorum"), text)
        text = text.replace("--node 1", f"--node {NUMBERS.get(host)}")
        for long, short in SHORTER.items():
            text = text.replace(long, short)
        self.processes.append(Process(host, text, WORK / f"hosts/{len(self.processes)}.out"))
        return self.processes[-1]

    def run(self, host: str, line: Line, code: int = 0, prints: str = "") -> str:
        """Types a line, which must exit with `code`, and print `prints` and the page's sample."""
        process = self.start(host, line)
        found, printed = process.wait(), process.printed()
        expect(found == code, f"{process.title} exits with {code}, but it gave {found}")
        expect(prints in " ".join(printed.split()), f"{process.title} prints `{prints}`")
        if isinstance(line, Command):
            compare(line.sample, printed)
        return printed

    def service(self, count: int) -> tuple[str, int, int]:
        """Waits for start number `count` of db-server, and returns its host, process and epoch."""
        starts = until(
            f"start {count} of the service", lambda: STARTS.read_text().splitlines()[count - 1 :]
        )
        expect(len(starts) == 1, f"the service has started only {count} times")
        host, process, epoch = starts[0].split(" ")
        return host, int(process), int(epoch or 0)

    def transcript(self) -> str:
        shown = [[one.title, *one.printed().splitlines()[-15:]] for one in self.processes[-4:]]
        return "\n".join(line for lines in shown for line in lines)
