"""An operator who does not know of the fault. A command may be refused, or time out."""

import random
import threading
import time
import tomllib
from collections.abc import Sequence

from matrix.checks import expect, say, until
from matrix.lab import lab
from matrix.machine import Machine

INVALID_ARGUMENTS, REFUSED = 1, 107
LONGEST_FAULT_S = 900
# An export describes all groups, so `apply` would undo a change that was made since the export.
ONE_FILE_AT_A_TIME = threading.Lock()


class Operator:
    """Stops and starts one group, moves it, or changes it with `config apply`."""

    def __init__(self, node: Machine, group: str, targets: Sequence[Machine]) -> None:
        self.node, self.group, self.targets = node, group, targets
        # Each operator has a thread, and the order of their draws must not matter.
        self.random = random.Random(lab.random.random())
        # The value of `moves_max` that the cluster has acknowledged.
        self.acknowledged: int | None = None
        self.target: Machine | None = None
        self.has_interrupted = False

    def act(self) -> None:
        action = self.random.choice([self.move, self.restart, self.apply])
        time.sleep(self.random.uniform(0, 5))
        action()

    def run(self, script: str) -> int:
        done = self.node.attempt(script)
        say(f"the operator runs {script}: exit code {done.returncode} {done.stderr.strip()}")
        expect(done.returncode != INVALID_ARGUMENTS, "the operator's command is invalid")
        return done.returncode

    def move(self) -> None:
        target = self.random.choice(self.targets)
        if self.run(f"qctl group move {self.group} {target.name} --wait 5s") != REFUSED:
            self.target, self.has_interrupted = target, True

    def restart(self) -> None:
        self.has_interrupted = self.run(f"qctl group stop {self.group} --wait 5s") != REFUSED
        start = f"qctl group start {self.group} --wait 0"
        until(f"the start of {self.group}", lambda: self.run(start) == 0, LONGEST_FAULT_S, 1)

    def apply(self) -> None:
        table, file = f"/^.groups.{self.group}.$/", "/dev/shm/alpha.toml"
        value = self.random.randrange(40, 60)
        edit = f"sed -e '{table},/^$/{{/^moves_max /d}}' -e '{table}a moves_max = {value}'"
        # Another operator may have stopped a group for a moment.
        edit += " -e '/^wanted = false/d'"
        script = f"qctl config export >{file}.old; {edit} {file}.old >{file}"
        with ONE_FILE_AT_A_TIME:
            if self.run(f"{script}; qctl config apply {file} --yes --wait 0") == 0:
                self.acknowledged = value

    def lost_change(self) -> str | None:
        if self.acknowledged is None:
            return None
        group = tomllib.loads(self.node.qctl("config export"))["groups"][self.group]
        is_kept = group.get("moves_max") == self.acknowledged
        return None if is_kept else "the operator's acknowledged `config apply` is lost"
