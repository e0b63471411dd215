"""What a row can do with a machine of any kind: cgroup, namespace, systemd or QEMU."""

import json
import re
import shlex
import signal
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from matrix import network
from matrix.api import Client
from matrix.checks import expect, find, until
from matrix.lab import WORK, lab

Document = dict[str, Any]


class Machine(ABC):
    """A machine is off until it is booted. The lab switches it off at the end."""

    api: Client

    def __init__(self, name: str, number: int, networks: tuple[str, ...] = ("lan",)) -> None:
        self.name, self.number, self.networks = name, number, networks
        self.address = self.address_on(networks[0])
        # The lab's files for this machine, which outlast its power.
        self.directory = WORK / name
        self.directory.mkdir(exist_ok=True)
        self.is_witness = False
        lab.cleanup.callback(self.power_off)
        lab.reporters.append(self.report)

    @property
    @abstractmethod
    def is_on(self) -> bool: ...

    @abstractmethod
    def boot(self) -> None:
        """Returns when the machine takes commands. Its service does not run yet."""

    @abstractmethod
    def power_off(self) -> None:
        """Loses the connections without closing them. Does nothing if the machine is off."""

    @abstractmethod
    def freeze(self, is_frozen: bool) -> None: ...

    @abstractmethod
    def attempt(self, script: str, stdin: str = "") -> CompletedProcess[str]:
        """Runs a script with `sh -e`, in which `qctl` is this machine's program."""

    @abstractmethod
    def start_service(self) -> None:
        """Starts the service of a node or witness, as a boot does, and does not wait for it."""

    @abstractmethod
    def service(self) -> int:
        """Returns the process ID of the service, as the machine's own commands see it."""

    @abstractmethod
    def signal_programs(self, names: set[str], number: signal.Signals) -> None: ...

    @abstractmethod
    def logs(self) -> str: ...

    def sh(self, script: str, stdin: str = "") -> str:
        done = self.attempt(script, stdin)
        expect(done.returncode == 0, f"{script}, on {self.name}: {done.stdout}{done.stderr}")
        return done.stdout

    def succeeds(self, script: str) -> bool:
        return self.attempt(script).returncode == 0

    def write(self, path: str | Path, text: str) -> None:
        """Writes a file on the machine. One that begins with #! is executable."""
        mode = 755 if text.startswith("#!") else 644
        file, folder = shlex.quote(str(path)), shlex.quote(str(Path(path).parent))
        self.sh(f"mkdir -p {folder}; cat >{file}; chmod {mode} {file}", text)

    def qctl(self, line: str, stdin: str = "") -> str:
        return self.sh(f"qctl {line}", stdin)

    def output(self, line: str) -> str:
        """Returns all that qctl prints, whatever its exit code."""
        done = self.attempt(f"qctl {line}")
        return done.stdout + done.stderr

    def json(self, line: str) -> Document:
        return dict(json.loads(self.attempt(f"qctl --json {line}").stdout or "{}"))

    def status(self) -> Document:
        """Is empty while the service does not answer."""
        return self.api.status()

    def says(self, line: str, pattern: str) -> re.Match[str]:
        return find(pattern, self.output(line))

    def until_says(self, line: str, pattern: str, seconds: float = 60) -> re.Match[str]:
        return until(f"qctl {line} on {self.name}", lambda: self.says(line, pattern), seconds, 0.3)

    def refuses(self, line: str, pattern: str) -> re.Match[str]:
        done = self.attempt(f"qctl {line}")
        expect(done.returncode, f"qctl {line} has succeeded on {self.name}: {done.stdout}")
        return find(pattern, done.stdout + done.stderr)

    def address_on(self, name: str) -> str:
        return network.address(name, self.number)

    def interface(self, name: str) -> str:
        """Returns the name of the machine's end of the cable to this network."""
        return name

    def port(self, name: str) -> str:
        """Returns the name of the switch's end."""
        return f"{self.name}-{name}"

    def unplugged(self, *names: str) -> AbstractContextManager[None]:
        """The cables to these networks, or to all, lose their carrier."""
        return network.changed({self.port(one): ("down", "up") for one in names or self.networks})

    def silenced(self, *names: str) -> AbstractContextManager[None]:
        """The cables to these networks, or to all, drop every packet and keep their carrier."""
        chosen = names or self.networks
        return network.changed({self.port(one): ("nomaster", f"master {one}") for one in chosen})

    @contextmanager
    def unheard_by(self, *others: "Machine", only_on: str = "") -> Iterator[None]:
        """Loses what this machine sends to the others. What they send still arrives."""
        # A route would report an error to the sender, but a wrong neighbour does not.
        neighbours = [
            f"{other.address_on(name)} dev {self.interface(name)}"
            for other in others
            for name in ([only_on] if only_on else self.networks)
            if name in other.networks and name != "admin"
        ]
        lines = (f"neighbour replace {one} lladdr {network.UNUSED_MAC}\n" for one in neighbours)
        self.sh("/sbin/ip -batch -", "".join(lines))
        yield
        if self.is_on:
            # A reboot has removed them already.
            lines = (f"neighbour delete {one}\n" for one in neighbours)
            self.attempt("/sbin/ip -force -batch -", "".join(lines))

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self.freeze(True)
        yield
        if self.is_on:
            self.freeze(False)

    def report(self, folder: Path) -> None:
        if self.is_on:
            self.freeze(False)
            commands = "status", "history", "events -n 200"
            said = self.sh("".join(f"timeout 10 qctl {one} 2>&1 || :; " for one in commands))
            (folder / f"{self.name}.txt").write_text(said + self.logs())
