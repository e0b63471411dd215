"""A site is a cluster with the applications that share it, and a record of its status."""

import threading
import time
from collections.abc import Sequence
from typing import cast

from matrix.checks import run, until
from matrix.cluster import OUTSIDER_NUMBER, Cluster, build
from matrix.judge import Report
from matrix.lab import WORK
from matrix.namespace import Namespace
from matrix.qemu import parts
from matrix.qemu.image import Image
from matrix.qemu.nested import LIBVIRT
from matrix.qemu.san import San
from matrix.qemu.transports import Iscsi
from matrix.rows import setup

from rows.outages.applications import Application, Database, Mail, Proxy, Shop, place_of
from rows.outages.faults import QUORUMS
from rows.outages.machine import Container, Emulated, Node
from rows.outages.pace import EMULATED, NATIVE, Pace
from rows.outages.storage import Guest, Lun, Lvm, Mirror, Nfs, OnStorage

PATIENCE_S = 240
PACKAGES = "postgresql", "e2fsprogs"
PLAIN = Shop, Proxy, Database
# A new mirror gives the nodes only seconds to check their volumes, so it comes while they are idle.
ON_STORAGE: list[type[OnStorage]] = [Mirror, Lun, Lvm, Nfs, Guest]
DATA_LUNS, FURTHER_QUORUM_LUNS = [1, 2, 3, 4], [5, 6]
MIRROR = parts.DRBD + Image(on_boot="mkdir /dev/vg0; ln -s /dev/vdb /dev/vg0/db")
STORAGE = Iscsi(
    DATA_LUNS + FURTHER_QUORUM_LUNS,
    node=parts.PYTHON + parts.EXT4 + parts.LVM + parts.NFS_SERVER + MIRROR + LIBVIRT,
    array=parts.PYTHON + parts.NFS_CLIENT,
)


class Site:
    def __init__(self, cluster: Cluster[Node], apps: Sequence[Application], pace: Pace) -> None:
        """Forms the cluster."""
        self.cluster, self.apps, self.pace = cluster, list(apps), pace
        self.reports: dict[str, list[Report]] = {node.name: [] for node in cluster.nodes}
        self.has_groups = False
        cluster.form()
        for node in cluster.nodes:
            node.supervise()
            threading.Thread(target=self.watch, args=[node], daemon=True).start()

    def watch(self, node: Node) -> None:
        while True:
            asked, found = time.time(), node.status()
            report = Report(asked, bool(found.get("healthy")), tuple(found.get("problems", [])))
            self.reports[node.name].append(report)
            time.sleep(self.pace.status_pause_s)

    def is_healthy_since(self, since: float) -> bool:
        """Whether every node has said "healthy" since then, and nothing else."""
        recent = ([one for one in found if one.time >= since] for found in self.reports.values())
        return all(found and all(one.is_healthy for one in found) for found in recent)

    def reset(self, is_active_owner: bool) -> None:
        """Prepares the cluster of the previous cell for the next one."""
        if not self.has_groups:
            return
        for node in self.cluster.nodes:
            node.api.request(f"/nodes/{node.name}/clear", {})
        # A node on which a group failed in an earlier cell would not be fit for it for an hour.
        self.cluster.nodes[0].sh("; ".join(f"qctl group start {one.group}" for one in self.apps))
        # To hand the quorum over is much faster than to move the groups.
        owner = self.cluster.owner()
        if (place_of(self.cluster, self.apps[0].group) is owner) != is_active_owner:
            owner.sh(f"qctl node pause {owner.name} --keep; qctl node resume {owner.name}")

    def create_groups(self, node: Node) -> None:
        if not self.has_groups:
            for app in self.apps:
                app.create(node)
            self.has_groups = True

    def gather_on(self, node: Node) -> None:
        """Moves the groups to this node, and waits until their clients are served."""
        away = (one.group for one in self.apps if place_of(self.cluster, one.group) is not node)
        node.sh(f"""
            for group in {" ".join(away)}; do
                qctl group move $group {node.name} --wait 3m & moves="$moves $!"
            done
            for move in $moves; do wait $move; done
        """)
        since = time.time()

        def are_served() -> bool:
            return all(app.client.answer(since) for app in self.apps)

        until("an answer to every client", are_served, PATIENCE_S, 0.5)


def hide_host_files() -> None:
    """Gives the containers an /etc and a /srv that only this lab sees."""
    for name in "etc", "etc-work":
        (WORK / name).mkdir()
    options = f"lowerdir=/etc,upperdir={WORK}/etc,workdir={WORK}/etc-work"
    run("mount", "-t", "overlay", "-o", options, "overlay", "/etc")
    run("mount", "-t", "tmpfs", "-o", "mode=755", "srv", "/srv")


@setup(packages=PACKAGES, quorum=QUORUMS)
def plain(quorum: str) -> Site:
    hide_host_files()
    cluster = build(Container, quorum)
    return Site(cluster, [kind(cluster) for kind in PLAIN], NATIVE)


# A power device would change what a fault does to the other applications.
@setup(packages=PACKAGES, quorum=QUORUMS)
def powered(quorum: str) -> Site:
    hide_host_files()
    Mail.mount_storage()
    cluster = build(Container, quorum)
    return Site(cluster, [Mail(cluster)], NATIVE)


@setup(prepare=STORAGE.download, heavy=True, quorum=QUORUMS)
def san(quorum: str) -> Site:
    room = San(STORAGE, kind=Emulated)
    for node in room.nodes:
        node.add_drive("db", 32)
    if quorum == "three-disks":
        room.quorum_disks += [f"/dev/mapper/lun{lun}" for lun in FURTHER_QUORUM_LUNS]
    if quorum == "witness":
        room.quorum_disks, room.witness = [], Namespace("pi", OUTSIDER_NUMBER - 1)
        room.witness.is_witness = True
        room.witness.boot()
    room.boot()
    cluster = cast(Cluster[Emulated], room)
    return Site(cluster, [kind(cluster, room.array) for kind in ON_STORAGE], EMULATED)
