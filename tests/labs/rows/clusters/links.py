"""Cables, switches and paths fail, while all machines keep their power."""

import time
from functools import partial

from matrix.checks import expect, stays, together, until
from matrix.lab import lab
from matrix.namespace import Namespace
from rows.clusters.site import (
    NETWORKS,
    Site,
    cluster,
    disk_set,
    keeps_process,
    undisturbed,
    until_stands_still,
    witness,
)


def outlast_leases() -> None:
    time.sleep(30 if lab.is_long else 5)


def is_owner(node: Namespace) -> bool:
    return node.status().get("owner") == node.name


@witness.row()
@cluster.row(series=["links"])
def all_cables_pulled(site: Site) -> None:
    """The group leaves a node that loses all its links, and the node rejoins with them."""
    with (node := site.host()).unplugged():
        site.until_web_leaves(node)
        outlast_leases()
    site.settle()


@disk_set.row()
@cluster.row(series=["owner"])
def owner_unplugged(site: Site) -> None:
    """An owner that reaches only the disk loses its group, and the other group goes on."""
    owner = site.isolate_web_on(site.cluster.owner())
    # An owner gives the disk only to a node whose network has worked for five seconds.
    time.sleep(6)
    with undisturbed(site.other), owner.unplugged(*NETWORKS):
        site.until_web_leaves(owner)
        outlast_leases()
    site.settle()


@cluster.row(series=["owner"], direction=("both-ways", "inbound"))
def owner_cut_off(site: Site, direction: str) -> None:
    """The majority wins against an owner whose links stay up, and its own group goes on."""
    owner = site.isolate_web_on(site.cluster.owner())
    cuts = [node.unheard_by(owner) for node in site.nodes if node is not owner]
    with undisturbed(site.other):
        with owner.silenced(*NETWORKS) if direction == "both-ways" else together(*cuts):
            site.until_web_leaves(owner, 15)
        site.settle()


@cluster.row(series=["owner"])
def only_working_node_cut_off(site: Site) -> None:
    """The only node with groups gets the disk from an idle majority, and keeps it."""
    worker = site.cluster.owner()
    idle = [node for node in site.nodes if node is not worker]
    for workload in site.web, site.other:
        site.cluster.move(workload, worker)
    with undisturbed(site.web):
        # Pausing the owner hands the disk over. Once all nodes are paused, it stays where it is.
        worker.qctl(f"node pause {worker.name} --keep")
        until("the hand-over", lambda: is_owner(idle[0]), 10)
        for node in idle:
            worker.qctl(f"node pause {node.name}")
        expect(not is_owner(worker), "the disk has returned before the fault")
        with worker.silenced(*NETWORKS):
            until(f"{worker.name} to own the disk", lambda: is_owner(worker), 15)
            stays(f"{worker.name} owns the disk", lambda: is_owner(worker), 3)
        for node in site.nodes:
            until("a resumption", partial(worker.succeeds, f"qctl node resume {node.name}"), 30)
        site.settle()


@cluster.row(series=["links"])
def members_without_disk(site: Site) -> None:
    """If only the owner reaches the disk, its plan, its status and a pause say so."""
    owner, array = site.isolate_web_on(site.cluster.owner()), site.cluster.disks[0].array
    with together(*(node.unheard_by(array) for node in site.nodes if node is not owner)):
        owner.until_says(f"plan node-fails {owner.name}", "no quorum for", 30)
        owner.says("status", "cannot reach the quorum disk")
        code = owner.attempt(f"qctl node pause {owner.name}").returncode
        expect(code == 36, f"node pause has exited with {code}")
    owner.qctl(f"node resume {owner.name}")
    site.settle()


@cluster.row(series=["links"])
def one_network_at_a_time(site: Site) -> None:
    """Nothing restarts when one network fails, or when a node is not heard on the other one."""
    host = site.host()
    with keeps_process(site.web):
        with together(*(node.silenced("back") for node in site.nodes)):
            outlast_leases()
        with host.unheard_by(*(one for one in site.nodes if one is not host), only_on="lan"):
            outlast_leases()
        site.settle()


@cluster.row(series=["links"])
def disk_unplugged(site: Site) -> None:
    """The group does not notice that the quorum disk is away for longer than a lease."""
    with undisturbed(site.web):
        with site.cluster.disks[0].array.unplugged():
            time.sleep(20 if lab.is_long else 8)
        site.settle()


@cluster.row(series=["links"])
def client_switch_off_twice(site: Site) -> None:
    """A group with an address stops while its clients' switch is off, and returns each time."""
    shop = site.cluster.add_workload("shop", "--address 10.0.0.50/24")
    # The default must be enough for both outages.
    site.cluster.qctl("group set shop moves_max=")
    for _ in range(2):
        with together(*(node.unplugged("lan") for node in site.nodes)):
            until_stands_still(shop)
        shop.until_runs_after(time.monotonic())
        site.cluster.until_healthy()
    site.cluster.qctl("group delete shop --yes")
    site.settle()


@cluster.row(series=["owner"])
def boot_before_the_switches(site: Site) -> None:
    """A group that may run on only one node starts once that node's switches have booted too."""
    node = site.nodes[-1]
    late = site.cluster.add_workload("late", "--only c --address 10.0.0.51/24")
    site.cluster.qctl("group set late moves_max=")
    node.power_off()
    node.boot()
    with node.unplugged(*NETWORKS):
        node.start_service()
        outlast_leases()
    late.until_runs_after(time.monotonic())
    site.cluster.qctl("group delete late --yes")
    site.settle()
