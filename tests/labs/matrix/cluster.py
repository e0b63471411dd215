"""A cluster of machines of one kind, and the usual ways to give it a quorum."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from shlex import join
from typing import Generic, TypeVar

from matrix.array import Disk
from matrix.cgroup import Cgroup
from matrix.checks import expect, until
from matrix.lab import WORK
from matrix.machine import Document, Machine
from matrix.namespace import Namespace
from matrix.workload import Workload

FABRICS = "fabric1", "fabric2"
OUTSIDER_NUMBER = 99
# The fabric and port of each portal of each disk. A cluster with neither has hosted disks.
QUORUMS: dict[str, list[list[tuple[str, int]]]] = {
    "disk": [[("fabric1", 3260)]],
    "multipath": [[("fabric1", 3260), ("fabric2", 3260)]],
    "three-disks": [[("fabric1", 3260)], [("fabric2", 3260)], [("fabric1", 3261)]],
    "witness": [],
    "hosted": [],
}

M = TypeVar("M", bound=Machine, covariant=True)
C = TypeVar("C", bound=Cgroup)


class Cluster(Generic[M]):
    # The longest wait for anything that must happen.
    patience_s: float = 120

    def __init__(self, nodes: Sequence[M], networks: tuple[str, ...] = ("lan",)) -> None:
        """The nodes talk to each other on these networks."""
        self.nodes, self.networks = list(nodes), networks
        self.disks: list[Disk] = []
        self.witness: Machine | None = None
        self.workloads: list[Workload] = []

    def form(self, options: str = "") -> None:
        """Creates the cluster on the booted machines, with these options of `cluster create`."""
        first, *others = self.members()
        disks = "".join(f" --disk {disk}" for disk in self.disks)
        self.enter(first, f"cluster create alpha --yes {options}{disks}")
        for machine in others:
            self.admit(machine)
        self.until_healthy()

    def admit(self, machine: Machine) -> None:
        noun, option = ("witness", "--witness") if machine.is_witness else ("cluster", "")
        self.enter(machine, f"{noun} join", self.qctl(f"cluster invite {option}"))

    def enter(self, machine: Machine, command: str, invitation: str = "") -> None:
        addresses = "".join(f" --address {machine.address_on(one)}" for one in self.networks)
        machine.qctl(f"{command} --name {machine.name}{addresses}", invitation)

    def members(self) -> list[Machine]:
        """The nodes, and then the witness."""
        return [*self.nodes, self.witness] if self.witness else [*self.nodes]

    def running(self) -> list[M]:
        return [node for node in self.nodes if node.is_on]

    def named(self, name: str) -> M:
        return next(node for node in self.nodes if node.name == name)

    def other(self, *nodes: Machine) -> M:
        return next(other for other in self.running() if other not in nodes)

    def qctl(self, line: str, stdin: str = "") -> str:
        """Runs on the first node that is on, like `status`. That node must not be frozen."""
        return self.running()[0].qctl(line, stdin)

    def status(self) -> Document:
        return self.running()[0].status()

    def group(self, name: str) -> Document:
        return next((one for one in self.status().get("groups", []) if one["name"] == name), {})

    def owner(self) -> M:
        return self.named(until("an owner", lambda: self.status().get("owner"), self.patience_s))

    def member(self) -> M:
        return self.other(self.owner())

    def node_of(self, group: str) -> M:
        """Waits until the group is online on a node that is on."""

        def find() -> M | None:
            found = self.group(group)
            nodes = (node for node in self.running() if node.name == found.get("node"))
            return next(nodes, None) if found.get("state") == "online" else None

        return until(f"{group} to be online", find, self.patience_s, 0.2)

    def until_healthy(self) -> None:
        """Waits until every node says so, and a set of disks can lose one."""

        def is_healthy() -> bool:
            for node in self.nodes:
                status = node.status()
                expect(status.get("healthy"), f"{node.name} says: {status.get('problems')}")
                if self.witness or len(self.disks) > 2 or len(self.nodes) > 2 and not self.disks:
                    expect(status.get("disks", {}).get("may_fail", 1), "no disk may fail")
            return True

        until("a healthy cluster", is_healthy, self.patience_s, 0.3)

    def power_on(self, *machines: Machine) -> None:
        for machine in machines:
            machine.boot()
        for machine in machines:
            machine.start_service()

    def heal(self) -> None:
        """Switches every machine on, waits for health, and checks the workloads' logs."""
        self.power_on(*(machine for machine in self.members() if not machine.is_on))
        # A node that keeps being lost would be quarantined.
        for node in self.nodes:
            self.clear(node)
        self.until_healthy()
        for workload in self.workloads:
            workload.check_never_ran_twice()

    def clear(self, node: Machine) -> None:
        path = f"/nodes/{node.name}/clear"
        until(f"{node.name} to rejoin", lambda: node.api.request(path, {}), self.patience_s, 0.3)

    def add_workload(self, name: str, options: str = "", pause_s: float = 0.1) -> Workload:
        workload = Workload(WORK / name, pause_s)
        self.qctl(f"group create {name} {options} -- {join(workload.command())}")
        # A group that keeps moving would be given up.
        self.qctl(f"group set {name} moves_max=60")
        until(f"{name} to run", workload.ticks, self.patience_s)
        self.workloads.append(workload)
        return workload

    def move(self, workload: Workload, node: Machine) -> None:
        if workload.last().node != node.name:
            node.qctl(f"group move {workload.name} {node.name}")
        until(f"{workload.name} to run on {node.name}", lambda: workload.last().node == node.name)

    def check_failover(self, workload: Workload) -> float:
        """Takes the power of the workload's node, heals the cluster, and returns the outage."""
        self.until_healthy()
        workload.until_runs_after(began := time.monotonic())
        self.named(workload.last().node).power_off()
        workload.until_runs_after(time.monotonic())
        outage_s = workload.longest_gap(began)
        self.heal()
        return outage_s

    @contextmanager
    def partitioned(self, victim: Machine) -> Iterator[None]:
        """The victim reaches its clients and the array, but no other node and no witness."""
        others = [one for one in self.members() if one.is_on and one is not victim]
        with ExitStack() as cuts:
            cuts.enter_context(victim.unheard_by(*others))
            for other in others:
                cuts.enter_context(other.unheard_by(victim))
            yield


def build(
    kind: type[C],
    quorum: str = "disk",
    names: Sequence[str] = "",
    networks: tuple[str, ...] = ("lan",),
    prepare: Callable[[C], object] = lambda machine: None,
) -> Cluster[C]:
    """Boots the machines of a cluster that has yet to `form`. `prepare` gets each before its boot.

    By default there are the nodes a, b and c, or a, b and the witness pi.
    """
    layout = QUORUMS[quorum]
    fabrics = tuple(name for name in FABRICS if any(name in dict(disk) for disk in layout))
    names = names or ("ab" if quorum == "witness" else "abc")
    machines = [kind(name, number, networks + fabrics) for number, name in enumerate(names, 1)]
    cluster = Cluster(machines, networks)
    if quorum == "witness":
        cluster.witness = witness = kind("pi", OUTSIDER_NUMBER, networks)
        witness.is_witness = True
        machines.append(witness)
    for machine in machines:
        prepare(machine)
        machine.boot()
    if layout:
        array_kind = Namespace if issubclass(kind, Namespace) else Cgroup
        (array := array_kind("array", OUTSIDER_NUMBER, fabrics)).boot()
        for number, disk in enumerate(layout):
            portals = (f"{array.address_on(fabric)}:{port}" for fabric, port in disk)
            cluster.disks.append(Disk(array, f"disk{number}", *portals))
    return cluster
