"""Runs the lock service under `qctl elect` on simulated hosts, and reads its journal."""

import json
import sys
import threading
from pathlib import Path
from typing import Any

from rows.elections.relayed_target import Host, Target

SERVICE = Path(__file__).with_name("lock_service.py")


class Journal:
    """What the services have recorded so far."""

    def __init__(self, work: Path) -> None:
        self.path = work / "journal"
        self.path.touch()
        self.lock, self.offset = threading.Lock(), 0
        self.entries: list[dict[str, Any]] = []

    def of(self, event: str) -> list[dict[str, Any]]:
        with self.lock, self.path.open("rb") as file:
            file.seek(self.offset)
            for line in file.read().split(b"\n")[:-1]:
                self.offset += len(line) + 1
                self.entries.append(json.loads(line))
            return [entry for entry in self.entries if entry["event"] == event]

    def service_of(self, node: int) -> dict[str, Any] | None:
        return next((one for one in reversed(self.of("started")) if one["node"] == node), None)

    def last_leader(self) -> dict[str, Any] | None:
        return max(self.of("elected"), key=lambda one: int(one["term"]), default=None)


class Node(Host):
    """One host, which starts `qctl elect` again whenever it exits."""

    def __init__(self, number: int, target: Target, work: Path, options: list[str]) -> None:
        super().__init__(number, target, work)
        self.command = [target.qctl, "elect", self.disk, "--create-log", f"--node={number}"]
        self.command += [*options, "--timestamps", "--", sys.executable, str(SERVICE), str(work)]
        self.exits: list[int] = []
        self.is_ending, self.starting = threading.Event(), threading.Lock()
        self.start()
        self.supervisor = threading.Thread(target=self.supervise)
        self.supervisor.start()

    def supervise(self) -> None:
        while True:
            self.exits.append(self.process.wait())
            self.is_ending.wait(0.2)
            with self.starting:
                if self.is_ending.is_set():
                    return
                self.start()

    def end(self) -> None:
        with self.starting:
            self.is_ending.set()
            self.process.kill()
        self.supervisor.join()
