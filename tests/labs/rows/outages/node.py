"""What the lab does to a node, whether that is a container or an emulated machine."""

import signal
from abc import ABC, abstractmethod
from contextlib import AbstractContextManager
from pathlib import Path
from subprocess import DEVNULL, CompletedProcess, call

from changes import Client
from lab import expect


class Node(ABC):
    name: str
    address: str
    api: Client
    lan_interface: str

    @property
    @abstractmethod
    def is_on(self) -> bool: ...

    @abstractmethod
    def port(self, network: str) -> str:
        """Returns the name of the switch's end of a cable."""

    @abstractmethod
    def attempt(self, script: str, stdin: str = "") -> CompletedProcess[str]: ...

    def sh(self, script: str, stdin: str = "") -> str:
        done = self.attempt(script, stdin)
        expect(done.returncode == 0, f"{script}, on {self.name}: {done.stdout}{done.stderr}")
        return done.stdout

    @abstractmethod
    def boot(self) -> None:
        """Returns when the machine takes commands. Its service does not run yet."""

    @abstractmethod
    def power_off(self) -> None:
        """Loses the connections without closing them, and all that was not flushed."""

    @abstractmethod
    def service(self) -> int:
        """Returns the process ID of the service."""

    @abstractmethod
    def supervise(self, running: int | None = None) -> None:
        """Keeps the service running, as its unit does. It may be running already."""

    @abstractmethod
    def logs(self) -> str: ...

    @abstractmethod
    def freeze(self, is_frozen: bool) -> None: ...

    @abstractmethod
    def signal_programs(self, names: set[str], number: signal.Signals) -> None: ...

    @abstractmethod
    def slow_disk(self) -> AbstractContextManager[None]: ...

    @abstractmethod
    def full_disk(self) -> AbstractContextManager[None]: ...

    @abstractmethod
    def read_only_disk(self) -> AbstractContextManager[None]:
        """An error makes ext4 refuse all writes. The repair is a reboot with a check."""

    @abstractmethod
    def short_memory(self) -> AbstractContextManager[None]: ...


def check_file_system(image: Path) -> None:
    call(["e2fsck", "-fy", image], stdout=DEVNULL, stderr=DEVNULL)
