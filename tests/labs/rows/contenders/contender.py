"""One host's part in a contest for a disk, and an array with tgt."""

import json
import os
import re
from pathlib import Path
from shlex import join

from matrix.cgroup import Cgroup
from matrix.checks import until
from matrix.lab import WORK, lab
from matrix.machine import Document
from matrix.releases import released
from matrix.workload import Workload
from rows.elections.job_queue import check_values, require_example, values

PATIENCE_S = 60


def prepare_release() -> None:
    released()
    released(example="job_queue")
    require_example()


def booted(name: str, number: int, kind: type[Cgroup] = Cgroup) -> Cgroup:
    machine = kind(name, number)
    if kind is not Cgroup:
        # `arbitrate` accepts other paths only for a disk on loopback.
        machine.use_usual_paths()
    machine.boot()
    return machine


def pid_of(work: Workload) -> int:
    return int(work.last().process.split("-")[0])


def has_ended(pid: int) -> bool:
    try:
        return not Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return True


def serve_with_tgt(array: Cgroup, count: int) -> list[str]:
    """Returns the URLs of that many LUNs of one target."""
    target, admin = "iqn.2026-01.test:tgt", "tgtadm --lld iscsi --tid 1 --op"
    # A real array does not compete with the hosts for processors.
    array.spawn("exec nice -n -15 tgtd --foreground")
    until("tgtd to listen", lambda: array.succeeds(f"{admin} new --mode target -T {target}"))
    for lun in range(1, count + 1):
        array.sh(f"truncate --size 64MiB {array.directory}/lun{lun}")
        array.sh(f"{admin} new --mode logicalunit --lun {lun} -b {array.directory}/lun{lun}")
    array.sh(f"{admin} bind --mode target --initiator-address ALL")
    return [f"iscsi://{array.address}/{target}/{lun}" for lun in range(1, count + 1)]


class Contender:
    """Its node number is that of its machine. All contenders for a disk share one workload."""

    def __init__(self, machine: Cgroup, disk: str, work: Workload, options: str = "") -> None:
        self.machine, self.disk, self.work, self.options = machine, disk, work, options
        self.name, self.number = machine.name, machine.number
        self.log = lab.results / f"{work.name}-{self.name}.log"
        self.log.touch()
        # Where in the log the output begins that `printed` returns.
        self.offset = 0
        self.keyboard = WORK / f"{work.name}-{self.name}.input"

    def line(self, options: str = "", disk: str = "") -> str:
        # Only a cluster sets the variable that the workload prints.
        command = join(["env", f"QCTL_NODE={self.name}", *self.work.command()])
        own = f"'{disk or self.disk}' --node {self.number} {self.options} {options}"
        return f"--json arbitrate {own} -- {command}"

    def start(self, script: str) -> None:
        if not self.machine.is_on:
            self.machine.boot()
        self.forget()
        self.process = self.machine.spawn(f"exec {script}", self.log)

    def arbitrate(self, options: str = "") -> None:
        self.start(f"qctl {self.line(options)}")

    def campaign(self) -> None:
        """Starts the example `job_queue` of the machine's version."""
        is_old = self.machine.program != lab.program
        program = released(example="job_queue") if is_old else lab.examples / "job_queue"
        self.keyboard.unlink(missing_ok=True)
        os.mkfifo(self.keyboard)
        self.start(f"{program} {self.disk} {self.number} 1 <>{self.keyboard}")

    def enter(self, line: str) -> None:
        self.keyboard.write_text(f"{line}\n")

    def forget(self) -> None:
        self.offset = self.log.stat().st_size

    def printed(self) -> str:
        return self.log.read_bytes()[self.offset :].decode()

    def events(self, name: str) -> list[Document]:
        found = map(json.loads, re.findall(r"^\{.*\}$", self.printed(), re.MULTILINE))
        return [one for one in found if one.get("event") == name]

    def until_runs(self) -> None:
        def runs() -> object:
            has_started = self.events("command-started") and self.work.ticks(-1)
            return has_started and self.work.last().node == self.name

        until(f"the command to run on {self.name}", runs, PATIENCE_S)

    def until_gone(self) -> None:
        """Waits until the machine has no process but the one that keeps its namespaces."""
        self.process.wait(PATIENCE_S)
        until(f"{self.name} to be idle", lambda: len(self.machine.processes()) == 1, PATIENCE_S)

    def stop(self) -> None:
        self.process.terminate()
        self.until_gone()


def check_commits(*contenders: Contender) -> None:
    """Judges all that `job_queue` has printed."""
    check_values([value for one in contenders for value in values(one.log.read_text(), one.number)])
