"""Up to 64 nodes and their array on one switch."""

from pathlib import Path

from matrix import network
from matrix.array import Disk
from matrix.checks import run
from matrix.cluster import OUTSIDER_NUMBER, Cluster
from matrix.lab import lab
from matrix.namespace import Namespace

NODES_MAX = 64
# A node that has joined or booted is still connecting to its peers for a few seconds.
SETTLE_S = 8


class Racked(Namespace):
    """It receives no packet that is meant for another machine."""

    def connect(self) -> list[str]:
        enter, port = super().connect(), self.port("lan")
        # Otherwise the packets for a machine that is off would go to all others.
        network.ip(f"link set {port} type bridge_slave flood off mcast_flood off")
        entry = network.mac("lan", self.number), "dev", port, "master", "static"
        run("bridge", "fdb", "replace", *entry)
        # All namespaces share the kernel's limit of 1,024 learned neighbours.
        numbers = *range(1, NODES_MAX + 1), OUTSIDER_NUMBER
        known = (f"{network.address('lan', n)} lladdr {network.mac('lan', n)}" for n in numbers)
        neighbours = (f"neighbour replace {one} dev lan" for one in known)
        # Without segmentation offload, one read of the log would count as thousands of packets.
        network.ip("link set lan gso_max_segs 65535", *neighbours, namespace=self.name)
        return enter


class Rack(Cluster[Racked]):
    """It has no node until it grows. The nodes may have another program than the array."""

    def __init__(self, networks: tuple[str, ...] = ("lan",), program: Path | None = None) -> None:
        super().__init__([], networks)
        self.program = program or lab.program
        self.array = Racked("array", OUTSIDER_NUMBER)
        self.array.boot()

    def add_machine(self) -> Racked:
        number = len(self.nodes) + 1
        self.nodes.append(node := Racked(f"n{number}", number, self.networks))
        node.install(self.program)
        node.boot()
        return node

    def grow(self, size: int, has_workloads: bool = False) -> None:
        """Adds nodes up to this number, each with a workload that prefers it, or with none."""
        while len(self.nodes) < size:
            node = self.add_machine()
            if self.disks:
                self.admit(node)
            else:
                self.disks.append(Disk(self.array, "disk", size="256MiB"))
                self.form()
            if has_workloads:
                self.add_workload(f"g{node.number}", f"--prefer {node.name}")
        self.until_healthy()
