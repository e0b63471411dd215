"""`qctl disk hand-over --to` among three hosts: without a log, with one, and in an election."""

from itertools import cycle, islice, pairwise

from matrix.array import Disk
from matrix.checks import expect, until
from matrix.lab import WORK, lab
from matrix.releases import released
from matrix.rows import setup
from matrix.workload import Workload
from rows.contenders.contender import Contender, booted, check_commits, prepare_release


class Three:
    def __init__(self, kind: str) -> None:
        disk, work = Disk(booted("array", 99), "disk", size="8MiB"), Workload(WORK / "work", 0.05)
        options = "--wait --again" + " --log disk" * (kind == "log")
        self.is_election = kind == "election"
        self.nodes = [Contender(booted(f"n{n}", n), disk.url, work, options) for n in (1, 2, 3)]
        if kind == "log":
            self.nodes[0].machine.qctl(f"log create {disk} --yes")

    def start(self, *nodes: Contender) -> None:
        for node in nodes:
            (node.campaign if self.is_election else node.arbitrate)()


def until_owns(node: Contender, waiting: int = 0) -> None:
    def owns() -> bool:
        held = node.machine.json("disk held").get("disks", [])
        return any(one["state"] == "owner" and len(one["waiting"]) >= waiting for one in held)

    until(f"{node.name} to own the disk, for which {waiting} nodes wait", owns)


def hand_over(owner: Contender, named: Contender, code: int = 0) -> None:
    done = owner.machine.attempt(f"qctl disk hand-over {owner.disk} --to {named.number}")
    expect(done.returncode == code, f"exit {done.returncode}: {done.stdout}{done.stderr}")


def move(*route: Contender) -> None:
    for owner, named in pairwise(route):
        # All hosts are in line, so that the named one always has a rival.
        until_owns(owner, waiting=2)
        hand_over(owner, named)
        if named.machine.program == lab.program:
            until_owns(named)


@setup(prepare=prepare_release, kind=["bare", "log", "election"])
def three_hosts(kind: str) -> Three:
    return Three(kind)


@three_hosts.row(alone=True)
def named_hand_overs(three: Three) -> None:
    """The named host gets the disk, even beside the release. If it is dead, another one does."""
    one, two, third = three.nodes
    three.start(one)
    until_owns(one)
    three.start(two, third)
    # Each round has all six directions, and ends on the first node.
    move(*islice(cycle([one, two, third, one, third, two]), 6 * lab.rounds(1, 6) + 1))

    until_owns(one, waiting=2)
    third.machine.power_off()
    hand_over(one, third, code=24)
    until_owns(two)

    # The release has the number 1, which is always first in line.
    one.machine.power_off()
    one.machine.install(released())
    three.start(one, third)
    move(two, third, two, one)
    if three.is_election:
        check_commits(*three.nodes)
    else:
        one.until_runs()
        one.work.check_never_ran_twice()
