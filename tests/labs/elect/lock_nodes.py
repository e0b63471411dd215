"""Runs the lock service under `qctl elect` on simulated hosts, and reads its journal."""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from relayed_target import TARGET, Relay, Target

SERVICE = Path(__file__).with_name("lock_service.py")


def host_environment(work: Path, number: int) -> dict[str, str]:
    return {
        "PATH": os.environ["PATH"],
        "QCTL_INITIATOR": f"iqn.2026-01.test:node{number}",
        "QCTL_HOST_FILES": str(work / f"node{number}"),
    }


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


class Node:
    """One host, which starts `qctl elect` again whenever it exits."""

    def __init__(self, number: int, target: Target, work: Path, options: list[str]) -> None:
        self.number, self.relays = number, [Relay(target, portal) for portal in target.portals]
        self.disk = f"iscsi://{','.join(relay.address for relay in self.relays)}/{TARGET}/0"
        self.command = [target.qctl, "elect", self.disk, "--create-log", f"--node={number}"]
        self.command += [*options, "--timestamps", "--", sys.executable, str(SERVICE), str(work)]
        self.environment = host_environment(work, number)
        self.output = work / f"output{number}"
        self.exits: list[int] = []
        self.is_ending, self.starting = threading.Event(), threading.Lock()
        self.start()
        self.supervisor = threading.Thread(target=self.supervise)
        self.supervisor.start()

    def start(self) -> None:
        with self.output.open("a") as output:
            self.process = subprocess.Popen(
                self.command,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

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
