"""The node of a service loses its power, or is stunned."""

import time
from pathlib import Path

from matrix.checks import expect, until
from matrix.cluster import Cluster
from matrix.lab import lab
from matrix.namespace import Namespace
from rows.recovery.servers import Server
from rows.recovery.web import Web, recovery

TOLERATE_S = 10
# More than the default of moves_max, and one more.
LOSSES = 12


def until_whole(cluster: Cluster[Namespace]) -> None:
    """A node that keeps being lost may be quarantined, so the cluster need not be healthy."""

    def is_whole(node: Namespace) -> bool:
        status = node.status()
        parts = status.get("nodes", []) + status.get("groups", [])
        can_lose_a_disk = bool((status.get("disks") or {}).get("may_fail"))
        return can_lose_a_disk and all(part["state"] == "online" for part in parts)

    until("all to be online", lambda: all(map(is_whole, cluster.nodes)), cluster.patience_s, 0.5)


def lose_power(cluster: Cluster[Namespace], web: Web) -> float:
    """Cuts the power of the group's node until another one serves. Returns the client's outage."""
    with web.outage() as began:
        (node := web.host()).power_off()
        web.answer(time.time(), other_than=node.name)
    cluster.power_on(node)
    until_whole(cluster)
    return web.client.downtime(began).seconds


@recovery.row(alone=True)
def twelve_losses(cluster: Cluster[Namespace]) -> None:
    """With the default limits, a group fails over each of the twelve times that its node dies."""
    web = Web(cluster, "web", cluster.member())
    for _ in range(LOSSES):
        lose_power(cluster, web)


@recovery.row(alone=True)
def tolerated_loss(cluster: Cluster[Namespace]) -> None:
    """A group with tolerate_s waits that long for a dead member or owner, and then fails over."""
    web = Web(cluster, "web", cluster.member())
    cluster.qctl(f"group set web tolerate_s={TOLERATE_S}")
    for choose in cluster.member, cluster.owner:
        web.place(choose())
        # Load only lengthens this wait. It counts from the last heartbeat, before the loss.
        expect(lose_power(cluster, web) > TOLERATE_S - 1, "the group has not waited")


@recovery.row(alone=True)
def tolerated_stuns(cluster: Cluster[Namespace]) -> None:
    """A stun of a member or the owner that ends within tolerate_s restarts no node's group."""
    cluster.qctl(f"cluster set tolerate_s={TOLERATE_S}")
    webs = {node: Web(cluster, f"web-{node.name}", node) for node in cluster.nodes}
    before = [web.server.starts() for web in webs.values()]
    for choose in cluster.member, cluster.owner:
        for seconds in (3, 5, 8) if lab.is_long else (3, 8):
            until_whole(cluster)
            # A stun that ends within the lease leaves no trace.
            with webs[node := choose()].outage(needs_entry=False):
                with node.frozen():
                    time.sleep(seconds)
                until_whole(cluster)
            expect(all(web.host() is home for home, web in webs.items()), "a group has moved")
            after = [web.server.starts() for web in webs.values()]
            expect(after == before, f"a group has restarted: {after}")
            expect(all(Path(f"/proc/{one[-1].pid}").exists() for one in after), "nginx has ended")


@recovery.row(alone=True)
def workers_without_their_database(cluster: Cluster[Namespace]) -> None:
    """Instances that exit while the group that they need is away for 35 s return with it."""
    db = Web(cluster, "db", node := cluster.member())
    query = f"curl -sf --noproxy '*' -m 2 -o /dev/null {db.url}"
    loop = f'sh -c "while {query}; do touch worked; sleep 1; done; exit 1"'
    worker = Server("worker", cluster.nodes, loop)
    cluster.qctl(f"group create worker --instances all --needs db -- {worker.program}")

    def have_worked(since: float) -> bool:
        files = [worker.file(one, "worked") for one in cluster.nodes]
        return all(file.exists() and file.stat().st_mtime > since for file in files)

    until("three workers", lambda: have_worked(0))
    with db.outage() as began:
        db.server.give("slow", *cluster.nodes)
        node.power_off()
        back = db.answer(began, other_than=node.name)
        cluster.power_on(node)
    until("all workers to work again", lambda: have_worked(back.ended), cluster.patience_s)
    survivors = {one.name for one in cluster.nodes if one is not node}
    restarted = {start.node for start in worker.starts(began)}
    expect(survivors <= restarted, f"only the workers on {restarted} had exited")
