"""A service fails, while its nodes do not."""

import signal
import time
from itertools import groupby

from matrix.checks import expect, say, until
from matrix.cluster import Cluster
from matrix.namespace import Namespace
from rows.recovery.servers import Server
from rows.recovery.web import SETTLE_S, Watched, Web, recovery

# Long enough for four moves of a group that leaves each node as early as it may leave the first.
CHASE_S = 180
# The first retry is due after a minute.
NO_RETRY_S = 90
HAPROXY = """global
    maxconn 100
    nbthread 1
frontend web
    mode http
    timeout client 5s
    bind :{port}
    http-request return status 200 content-type text/plain string {node}
"""


@recovery.row(alone=True)
def proxy_on_a_wrong_port(cluster: Cluster[Namespace]) -> None:
    """An address leaves the node whose instance of haproxy is reloaded with a wrong port."""
    haproxy = Server("proxy", cluster.nodes, "/usr/sbin/haproxy -W -db -f haproxy.cfg")
    for node in cluster.nodes:
        haproxy.file(node, "haproxy.cfg").write_text(HAPROXY.format(port=80, node=node.name))
    b = cluster.named("b")
    b.qctl(f"group create proxy --instances all --check http://127.0.0.1/ -- {haproxy.program}")
    b.qctl("group create www --prefer b --address 10.0.0.50/24 --needs-here proxy")
    (www := Watched(cluster, "www", "10.0.0.50", 80)).place(b)
    with www.outage() as began:
        haproxy.file(b, "haproxy.cfg").write_text(HAPROXY.format(port=81, node=b.name))
        haproxy.send(b, signal.SIGUSR2)
        www.answer(began, other_than=b.name)
    b.says("--json events -n 1000", r'^(?=.*"resource-failed").*"proxy@b\.service"')


@recovery.row(alone=True)
def sick_everywhere(cluster: Cluster[Namespace]) -> None:
    """A group that answers 500 on every node moves to each at most once, and returns when cured."""
    web = Web(cluster, "web", home := cluster.member())
    with web.outage() as began:
        web.server.give("sick", *cluster.nodes)
        time.sleep(CHASE_S)
        starts = [start.node for start in web.server.starts(began)]
        expect(starts, "the failed check has led to no start")
        moves = [name for name, _ in groupby([home.name, *starts])][1:]
        expect(len(moves) == len(set(moves)), f"web was chased around: {moves}")
        web.server.cure("sick", *cluster.nodes)


def fail_everywhere(cluster: Cluster[Namespace], *webs: Web) -> float:
    """Removes the cause once the cluster has given the groups up, and returns when that was."""
    began = time.time()
    for web in webs:
        web.server.give("broken", *cluster.nodes)
        web.server.send(web.host(), signal.SIGTERM)

    def is_given_up(web: Web) -> bool:
        """A group also shows as failed for a moment before each failover."""
        tried = {start.node for start in web.server.starts(began)}
        return len(tried) == len(cluster.nodes) and cluster.group(web.name).get("state") == "failed"

    until("the groups to fail", lambda: all(map(is_given_up, webs)), cluster.patience_s, 1)
    for web in webs:
        web.server.cure("broken", *cluster.nodes)
    return time.time()


def expect_no_retry(cluster: Cluster[Namespace], web: Web, failed: float) -> None:
    time.sleep(max(0, failed + NO_RETRY_S - time.time()))
    starts, state = web.server.starts(failed), cluster.group(web.name).get("state")
    expect(not starts and state == "failed", f"{web.name} is {state}, after the starts {starts}")
    cluster.qctl(f"group start {web.name}")
    web.host()


@recovery.row(alone=True)
def retry(cluster: Cluster[Namespace]) -> None:
    """A group that has failed everywhere is tried again, unless it has retry=no."""
    web, left = (Web(cluster, name, cluster.member(), "restarts_max=1") for name in ("web", "left"))
    cluster.qctl("group set left retry=no")
    with web.outage():
        failed = fail_everywhere(cluster, web, left)
        say(f"web answers {web.answer(failed).ended - failed:.1f} s after it was given up")
    expect_no_retry(cluster, left, failed)


@recovery.row(alone=True)
def retry_off(cluster: Cluster[Namespace]) -> None:
    """With retry=no for the cluster, a group that has failed everywhere waits for an operator."""
    cluster.qctl("cluster set retry=no")
    web = Web(cluster, "web", cluster.member(), "restarts_max=1")
    time.sleep(SETTLE_S)
    expect_no_retry(cluster, web, fail_everywhere(cluster, web))


@recovery.row(alone=True)
def failed_move(cluster: Cluster[Namespace]) -> None:
    """A group returns after one start on a target where it exits, or never passes its check."""
    home, *targets = cluster.nodes
    web = Web(cluster, "web", home, "start_s=5")
    for fault, target in zip(("broken", "sick"), targets, strict=True):
        web.server.give(fault, target)
        with web.outage() as began:
            home.output(f"group move web {target.name}")
        starts = [start.node for start in web.server.starts(began)]
        expect(starts == [target.name, home.name], f"web has started on {starts}")


@recovery.row(alone=True)
def crashing_patch(cluster: Cluster[Namespace]) -> None:
    """A roll whose patch makes the service crash after 20 s halts before the last node."""
    # The owner comes last, so no earlier turn has tried the patch.
    web = Web(cluster, "web", cluster.owner())

    def final_state() -> str | None:
        state = cluster.nodes[0].json("roll status").get("state")
        return None if state == "running" else state

    with web.outage():
        patch = f"touch {web.server.directory}/$QCTL_NODE/crashes"
        cluster.qctl(f"roll start --detach -- sh -c '{patch}'")
        state = until("the roll to end", final_state, cluster.patience_s, 1)
        expect(state == "halted", f"the roll is {state}")
        patched = [node.name for node in cluster.nodes if web.server.file(node, "crashes").exists()]
        expect(0 < len(patched) < len(cluster.nodes), f"these nodes are patched: {patched}")
