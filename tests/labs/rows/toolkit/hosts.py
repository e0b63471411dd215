"""Hosts that share disks, and on which a procedure types the commands of its page.

The hosts share private copies of /etc, /usr and /tmp, so that commands can use the pages' paths.
They depart from the pages in four ways: they replace the names of disks, have their own `--node`,
shorten benchmarks, and let `cargo run` start an example that is already built.
"""

import inspect
import json
import os
import re
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from shlex import join, quote

from matrix.cgroup import Cgroup
from matrix.checks import expect, run, until
from matrix.lab import WORK, lab
from matrix.manual import check_sample
from matrix.network import ip
from matrix.rows import setup
from rows.toolkit.pages import Command, Variant, own_commands

Line = Command | Variant | str
Procedure = Callable[..., None]

PATIENCE_S = 600
EMULATED, ISCSI = ("emu",), ("iscsi",)
# The hosts' /tmp.
TMP = WORK / "tmp"
NUMBERS = {"a": 1, "b": 2, "c": 3, "array": 4}
ADDRESSES = ["192.0.2.1", "192.0.2.7", "198.51.100.7"]
SHORTER = {
    "--duration 10m": "--duration 4s",
    "--defend 10m": "--defend 2s",
    "--runs 20": "--runs 1",
}
DISK_NAME = re.compile(r"/dev/mapper/(\w+)|/dev/disk/by-id/wwn-0x6001\.\.\.|/dev/sdb\b|\bDISKS?\b")
EMULATED_NAME = re.compile(r"""['"]emu:/tmp/(\w+)\?nexus=(\w+)['"]""")

SCRIPTS = {
    "db-server": 'echo "$(hostname) $$ ${QCTL_EPOCH-}" >>/tmp/starts; exec sleep 1000',
    "cargo": """until [ "$1" = --example ]; do shift; done
        example=$2; shift 3; exec /usr/local/examples/"$example" "$@" """,
}
# The sections of the pages that each procedure follows.
PROCEDURES: dict[Procedure, tuple[str, ...]] = {}


class Process:
    """A command line that runs on a host."""

    def __init__(self, host: Cgroup, text: str, output: Path) -> None:
        self.title, self.output = f"{host.name}$ {text}", output
        # With `exec`, signals reach the program itself.
        is_simple = text.startswith(("qctl ", "cargo ")) and " && " not in text
        line = quote(f"exec {text}" if is_simple else text)
        words = host.command(f"cd /tmp; exec bash -o pipefail -c {line}")
        output.with_suffix(".command").write_text(f"{self.title}\n")
        with output.open("w") as file:
            self.child = subprocess.Popen(
                words, stdin=subprocess.PIPE, stdout=file, stderr=file, start_new_session=True
            )

    def printed(self) -> str:
        return self.output.read_text(errors="replace")

    def until(self, pattern: str, count: int = 1) -> list[str]:
        """Waits until the output has `count` matches, and returns all."""

        def matches() -> list[str]:
            return re.findall(pattern, self.printed(), re.MULTILINE)

        what = f"/{pattern}/ in {self.output}, from {self.title}"
        until(what, lambda: self.child.poll() is not None or len(matches()) >= count)
        expect(len(matches()) >= count, f"it has ended without {what}")
        return matches()

    def enter(self, line: str) -> None:
        assert self.child.stdin
        os.write(self.child.stdin.fileno(), f"{line}\n".encode())

    def stop(self, number: int = signal.SIGTERM) -> int:
        self.child.send_signal(number)
        return self.child.wait(PATIENCE_S)


def make_private(folder: str) -> None:
    for layer in "upper", "work":
        (WORK / layer / folder).mkdir(parents=True)
    layers = f"lowerdir=/{folder},upperdir={WORK}/upper/{folder},workdir={WORK}/work/{folder}"
    run("mount", "-t", "overlay", "-o", layers, "lab", f"/{folder}")


class Site:
    """The hosts and their disks. `kind` is `emu` or `iscsi`."""

    def __init__(self, kind: str) -> None:
        self.kind, self.count = kind, 0
        self.typed: set[Command] = set()
        self.targets: dict[str, Process] = {}
        self.ports: dict[str, int] = {}
        make_private("etc")
        make_private("usr")
        ip(*(f"address add {address} dev lo" for address in ADDRESSES))
        TMP.mkdir()
        (TMP / "starts").touch()
        Path("/usr/bin/qctl").touch()
        run("mount", "--bind", lab.program, "/usr/bin/qctl")
        run("mount", "--mkdir", "--bind", lab.examples, "/usr/local/examples")
        self.hosts = {name: Cgroup(name, number) for name, number in NUMBERS.items()}
        for name, host in self.hosts.items():
            host.use_usual_paths()
            host.on_boot += f"mount --bind {TMP} /tmp; mount -t tmpfs lab /var/tmp"
            host.install(Path("/usr/bin/qctl"))
            host.environment["QCTL_INITIATOR"] = f"iqn.2026-01.com.example:{name}"
            host.environment["QCTL_SSH_COMMAND"] = "ssh-to-b"
            host.boot()
        # Only the lab's namespaces see the cgroup of b.
        on_b = join(self.hosts["b"].command('eval "$0"'))
        ssh = f'for last; do :; done; exec nsenter -t {os.getpid()} -m -C {on_b} "$last"'
        for name, script in (SCRIPTS | {"ssh-to-b": ssh}).items():
            self.hosts["a"].write(f"/usr/local/bin/{name}", f"#!/bin/sh\n{script}\n")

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
            self.run("array", f"qctl disk pr register {disk} --key 0x1")
            self.run("array", f"qctl disk pr unregister {disk}")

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
        text = text.replace("--node 1", f"--node {NUMBERS[host]}")
        for long, short in SHORTER.items():
            text = text.replace(long, short)
        self.count += 1
        return Process(self.hosts[host], text, lab.results / f"{self.count}.output")

    def run(self, host: str, line: Line, code: int = 0, prints: str = "") -> str:
        """Types a line, which must exit with `code`, and print `prints` and the page's sample."""
        process = self.start(host, line)
        found, printed = process.child.wait(PATIENCE_S), process.printed()
        expect(found == code, f"exit code {found}, not {code}: {process.title}\n{printed}")
        expect(prints in " ".join(printed.split()), f"no `{prints}`: {process.title}\n{printed}")
        if isinstance(line, Command):
            check_sample(line.sample, printed)
        return printed

    def service(self, count: int) -> tuple[str, int, int]:
        """Waits for start number `count` of db-server, and returns its host, process and epoch."""
        log = TMP / "starts"
        starts = until(f"start {count}", lambda: log.read_text().splitlines()[count - 1 :])
        expect(len(starts) == 1, f"the service has started more than {count} times")
        host, process, epoch = starts[0].split(" ")
        return host, int(process), int(epoch or 0)

    def reserve(self, host: str, key: str, disk: str = "DISK") -> None:
        self.run(host, f"qctl disk pr register {disk} --key {key}")
        self.run(host, f"qctl disk pr reserve {disk} --type we-ro")

    def expect_free(self, disk: str = "DISK") -> None:
        state = json.loads(self.run("c", f"qctl --json disk pr status {disk}"))["state"]
        expect(not state["reservation"] and not state["registrations"], f"not free: {state}")


@setup(disk=EMULATED + ISCSI)
def toolkit(disk: str) -> Site:
    return Site(disk)


def commands_of(procedure: Procedure, commands: list[Command]) -> list[Command]:
    """A procedure gets the commands of its sections as arguments, in their order."""
    own = [one for section in PROCEDURES[procedure] for one in commands if one.section == section]
    expected = len(inspect.signature(procedure).parameters) - 1
    problem = f"{procedure.__name__} expects {expected} commands, but its pages have:"
    expect(len(own) == expected, "\n  ".join([problem, *map(str, own)]))
    return own


def follows(*sections: str, kinds: tuple[str, ...] = EMULATED + ISCSI) -> Callable[..., Procedure]:
    """Makes a procedure a row for each kind of disk."""

    def register(procedure: Procedure) -> Procedure:
        def play(site: Site) -> None:
            commands = commands_of(procedure, own_commands())
            procedure(site, *commands)
            skipped = [str(command) for command in commands if command not in site.typed]
            expect(not skipped, f"the procedure left out: {skipped}")

        PROCEDURES[procedure], play.__name__ = sections, procedure.__name__
        play.__doc__ = f"The commands of {', '.join(sections)} work as the page says."
        toolkit.row(alone=True, disk=kinds)(play)
        return procedure

    return register
