"""A group's command that logs where and when it runs."""

from itertools import groupby, pairwise
from pathlib import Path
from typing import NamedTuple

from matrix.checks import expect, guarantee, until

SCRIPT = (
    'open my $log, ">>", shift or die; my $run = "$$-" . int rand 1e9; while () { syswrite $log, '
    'sprintf "%.6f %s %s\\n", clock_gettime(CLOCK_MONOTONIC), $ENV{QCTL_NODE}, $run; '
    "sleep $ARGV[0] }"
)


class Tick(NamedTuple):
    time: float
    node: str
    # Unique also among machines whose processes have the same IDs.
    process: str


class Workload:
    def __init__(self, log: Path, pause_s: float = 0.1) -> None:
        self.log, self.name, self.pause_s = log, log.name, pause_s
        log.touch()

    def command(self) -> list[str]:
        imports = "-MTime::HiRes=clock_gettime,sleep,CLOCK_MONOTONIC"
        return ["perl", imports, "-e", SCRIPT, str(self.log), str(self.pause_s)]

    def ticks(self, first: int = 0) -> list[Tick]:
        # What follows the last newline may be incomplete.
        lines = self.log.read_text().split("\n")[:-1][first:]
        return sorted(Tick(float(at), node, pid) for at, node, pid in map(str.split, lines))

    def last(self) -> Tick:
        return self.ticks(-1)[0]

    def until_runs_after(self, time: float) -> None:
        until(f"{self.name} to run", lambda: self.last().time > time)

    def steps(self, since: float) -> list[tuple[Tick, Tick]]:
        return [(old, new) for old, new in pairwise(self.ticks()) if new.time > since]

    def longest_gap(self, since: float) -> float:
        return round(max(new.time - old.time for old, new in self.steps(since)), 3)

    def longest_pause(self, since: float) -> float:
        """Returns the longest gap of a group that must have kept its process."""
        is_same = all(old.process == new.process for old, new in self.steps(since))
        expect(is_same, f"{self.name} was restarted although its node did not fail")
        return self.longest_gap(since)

    def check_never_ran_twice(self) -> None:
        runs = [run for run, _ in groupby((tick.node, tick.process) for tick in self.ticks())]
        guarantee(len(runs) == len(set(runs)), f"{self.name} ran twice: {runs[:10]}")
