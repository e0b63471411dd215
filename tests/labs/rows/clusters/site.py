"""A cluster on two networks with two groups. Faults hit `web`, and `other` must not notice them."""

import os
import select
import signal
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

from matrix.api import Ledger
from matrix.array import Disk
from matrix.checks import expect, say, until
from matrix.cluster import build
from matrix.namespace import Namespace
from matrix.rows import setup
from matrix.workload import Workload

NETWORKS = "lan", "back"
# Short enough to show two instances that overlap only briefly.
TICK_S = 0.004
# A group whose lease has ended stands still for seconds.
PAUSE_S_MAX = 1


class Site:
    def __init__(self, quorum: str) -> None:
        self.cluster = build(Namespace, quorum, networks=NETWORKS)
        self.nodes = self.cluster.nodes
        self.cluster.form()
        self.web = self.cluster.add_workload("web", pause_s=TICK_S)
        self.other = self.cluster.add_workload("other", pause_s=TICK_S)
        self.ledger = Ledger(pause_s=0.02, patience_s=60)
        self.spare_numbers = iter(range(10, 50))
        self.cluster.until_healthy()

    def new_disk(self) -> Disk:
        """Returns an empty disk on an array of its own."""
        number = next(self.spare_numbers)
        (array := Namespace(f"array{number}", number, ("fabric1",))).boot()
        return Disk(array, f"disk{number}")

    def host(self) -> Namespace:
        return self.cluster.named(self.web.last().node)

    def isolate_web_on(self, node: Namespace) -> Namespace:
        """Moves `web` to this node and `other` away from it, and returns the node."""
        self.cluster.move(self.web, node)
        if self.other.last().node == node.name:
            self.cluster.move(self.other, self.cluster.other(node))
        return node

    def until_web_leaves(self, node: Namespace, seconds: float = 30) -> None:
        until(f"web to leave {node.name}", lambda: self.web.last().node != node.name, seconds)
        old, new = [(old, new) for old, new in self.web.steps(0) if old.node != new.node][-1]
        say(f"web went from {old.node} to {new.node} in {new.time - old.time:.3f} s")

    def lose_power(self, node: Namespace) -> None:
        """The node has `web`, which must fail over while `other` keeps its process."""
        with keeps_process(self.other):
            node.power_off()
            self.until_web_leaves(node)
        self.settle()

    def settle(self) -> None:
        """Ends each row. The cluster must become healthy without an operator's help."""
        self.cluster.power_on(*(one for one in self.cluster.members() if not one.is_on))
        self.cluster.until_healthy()
        self.cluster.heal()

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Every change must succeed meanwhile, and `web` must not notice anything."""
        ledger, client = self.ledger, self.nodes[0].api
        first, before = next(ledger.numbers), len(ledger.acknowledged)
        with undisturbed(self.web), ledger.writing(client):
            yield
        sent, done = next(ledger.numbers) - first - 1, len(ledger.acknowledged) - before
        expect(sent == done, f"{sent - done} of {sent} changes have failed")
        say(f"the slowest of {sent} changes took {max(ledger.waits_s):.3f} s")
        ledger.check(client)

    def until_changes(self, count: int) -> None:
        goal = len(self.ledger.acknowledged) + count
        until(f"{count} changes", lambda: len(self.ledger.acknowledged) >= goal, 30)


@contextmanager
def keeps_process(workload: Workload, pause_s_max: float = float("inf")) -> Iterator[None]:
    workload.until_runs_after(began := time.monotonic())
    yield
    workload.until_runs_after(time.monotonic())
    say(f"{workload.name} paused for at most {(pause_s := workload.longest_pause(began))} s")
    expect(pause_s < pause_s_max, f"{workload.name} stood still for {pause_s} s")


def undisturbed(workload: Workload) -> AbstractContextManager[None]:
    return keeps_process(workload, PAUSE_S_MAX)


def until_stands_still(workload: Workload) -> None:
    until(f"{workload.name} to stop", lambda: workload.last().time < time.monotonic() - 1, 30)


def end_service(node: Namespace, number: signal.Signals) -> None:
    """Waits for the service's last thread, because its sockets stay open until then."""
    process = os.pidfd_open(node.service())
    signal.pidfd_send_signal(process, number)
    expect(select.select([process], [], [], 30)[0], f"the service of {node.name} does not end")
    os.close(process)


@setup(series=("links", "owner", "power"))
def cluster(series: str) -> Site:
    """Three nodes with a shared disk. The series only let the rows play side by side."""
    return Site("disk")


@setup()
def disk_set() -> Site:
    """The cluster gets two more disks while its groups run."""
    site = Site("disk")
    added = site.new_disk(), site.new_disk()
    with keeps_process(site.web):
        site.nodes[1].qctl(f"cluster disk add {added[0]} {added[1]}")
        site.cluster.disks += added
        site.cluster.until_healthy()
    return site


@setup()
def witness() -> Site:
    return Site("witness")
