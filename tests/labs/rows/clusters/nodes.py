"""Nodes lose their power, their service or their time, and return with old state."""

import signal
import time

from matrix.lab import lab
from rows.clusters.site import (
    NETWORKS,
    Site,
    cluster,
    disk_set,
    end_service,
    keeps_process,
    witness,
)


@cluster.row(series=["power"])
def planned_moves(site: Site) -> None:
    """A group that is moved from node to node never runs twice."""
    for node in *site.nodes[1:], site.nodes[0]:
        if (host := site.host()) is not node:
            site.cluster.move(site.web, node)
            site.until_web_leaves(host)
    site.settle()


@witness.row(role=["owner"])
@disk_set.row(role=["owner"])
@cluster.row(series=["power"], role=("owner", "member"))
def power_loss(site: Site, role: str) -> None:
    """The group of a node without power fails over, and the other group keeps its process."""
    for _ in range(lab.rounds(2, 3)):
        victim = site.cluster.owner() if role == "owner" else site.cluster.member()
        site.lose_power(site.isolate_web_on(victim))


@cluster.row(series=["owner"])
def service_killed(site: Site) -> None:
    """A group keeps its process while its node's service is killed and started again."""
    with keeps_process(site.web):
        end_service(host := site.host(), signal.SIGKILL)
        host.start_service()
        site.settle()


@cluster.row(series=["owner"])
def owner_stunned(site: Site) -> None:
    """A group on another node keeps its process while the owner stalls for longer than a lease."""
    owner = site.cluster.owner()
    # docs/reference/limits.md: a stunned machine's own groups can run for a moment when it resumes.
    for workload in site.web, site.other:
        if workload.last().node == owner.name:
            site.cluster.move(workload, site.cluster.other(owner))
    with keeps_process(site.web):
        with owner.frozen():
            time.sleep(10 if lab.is_long else 5)
        site.settle()


@cluster.row(series=["owner"])
def old_replica(site: Site) -> None:
    """A node that boots with an old copy of its database gets every change."""
    host = site.host()
    node = site.cluster.other(host)
    old = (database := node.files / "state/database").read_bytes()
    node.qctl("config set apps/replica/first=1")
    node.power_off()
    database.write_bytes(old)
    host.qctl("config set apps/replica/second=2 --wait=0")
    site.cluster.power_on(node)
    node.until_says("config get apps/replica/second", "^2$", 30)
    node.says("config get apps/replica/first", "^1$")
    site.settle()


@disk_set.row(first=("active", "standby"))
@cluster.row(series=["power"], first=("active", "standby"))
def blackout(site: Site, first: str) -> None:
    """After all nodes lose their power under load, one alone runs the group with every change."""
    alone = site.host() if first == "active" else site.cluster.other(site.host())
    with site.ledger.writing(alone.api):
        site.until_changes(10)
        for node in site.nodes:
            node.power_off()
        site.cluster.power_on(alone)
        site.web.until_runs_after(time.monotonic())
    site.ledger.check(alone.api)
    site.settle()


@cluster.row(series=["power"])
def old_disk_returns(site: Site) -> None:
    """A node that missed a recovery and boots without links starts nothing on the old disk."""
    a, b, c = site.nodes
    site.cluster.move(site.web, a)
    site.cluster.move(site.other, b)
    c.power_off()
    with site.cluster.disks[0].array.unplugged():
        for node in a, b:
            end_service(node, signal.SIGTERM)
        site.cluster.disks = [site.new_disk()]
        a.qctl(f"cluster recover --disk {site.cluster.disks[0]} --yes")
        b.start_service()
        for workload in site.web, site.other:
            workload.until_runs_after(time.monotonic())
    c.boot()
    with keeps_process(site.web), c.unplugged(*NETWORKS):
        c.start_service()
        time.sleep(10)
        c.says("status", "cluster start --alone")
    site.settle()
