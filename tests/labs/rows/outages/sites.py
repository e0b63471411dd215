"""A site is a cluster with the setups that share it."""

import time
from pathlib import Path

from cell_cluster import PATIENCE_S, AnyCluster, ContainerCluster, prepare_host
from emulated_cluster import EmulatedCluster
from lab import until
from node import Node
from setups import ContainerSetup, Database, Mail, Proxy, Setup, Shop
from storage_setups import Guest, Lun, Lvm, Mirror, Nfs, StorageSetup

# A power device would change what a fault does to the other setups.
IN_CONTAINERS: dict[str, list[type[ContainerSetup]]] = {
    "plain": [Shop, Proxy, Database],
    "powered": [Mail],
}
# A new mirror gives the nodes only seconds to check their volumes, so it comes while they are idle.
EMULATED_SITES: dict[str, list[type[StorageSetup]]] = {"san": [Mirror, Lun, Lvm, Nfs, Guest]}
SITES = IN_CONTAINERS | EMULATED_SITES


class Site:
    cluster: AnyCluster
    setups: list[Setup]

    def __init__(self, name: str, quorum: str, program: Path) -> None:
        prepare_host()
        self.has_groups = False
        if name in IN_CONTAINERS:
            self.cluster = containers = ContainerCluster(program, quorum)
            self.setups = [kind(containers) for kind in IN_CONTAINERS[name]]
        else:
            self.cluster = emulated = EmulatedCluster(program, quorum)
            self.setups = [kind(emulated) for kind in EMULATED_SITES[name]]

    def form(self, is_active_owner: bool) -> None:
        """Forms the cluster, or prepares that of the previous cell for the next one."""
        if not self.has_groups:
            self.cluster.form()
            return
        for node in self.cluster.nodes:
            node.api.request(f"/nodes/{node.name}/clear", {})
        # A node on which a group failed in an earlier cell would not be fit for it for an hour.
        self.cluster.nodes[0].sh("; ".join(f"qctl group start {one.group}" for one in self.setups))
        # To hand the quorum over is much faster than to move the groups.
        owner = self.cluster.owner()
        if (self.cluster.node_of(self.setups[0].group) is owner) != is_active_owner:
            owner.sh(f"qctl node pause {owner.name} --keep; qctl node resume {owner.name}")

    def create_groups(self, node: Node) -> None:
        if not self.has_groups:
            for setup in self.setups:
                setup.create(node)
            self.has_groups = True

    def gather_on(self, node: Node) -> None:
        """Moves the groups to this node, and waits until their clients are served."""
        away = (one.group for one in self.setups if self.cluster.node_of(one.group) is not node)
        node.sh(f"""
            for group in {" ".join(away)}; do
                qctl group move $group {node.name} --wait 3m & moves="$moves $!"
            done
            for move in $moves; do wait $move; done
        """)
        since = time.time()

        def are_served() -> bool:
            return all(setup.client.answer(since) for setup in self.setups)

        until("an answer to every client", are_served, PATIENCE_S, 0.5)
