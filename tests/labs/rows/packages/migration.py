"""Upgrades from a release whose protocol level this program only migrates."""

import time
from concurrent.futures import ThreadPoolExecutor

from matrix.checks import expect, find, guarantee, until
from matrix.cluster import Cluster
from matrix.releases import PREVIOUS
from matrix.workload import Workload
from rows.packages.debian import THIS, Debian, package
from rows.packages.upgrade import add_web, check_continues, roll, upgrade

OLD = "0.1.5"
INSTALLATION = """
    dpkg-query --show --showformat '${Status} ${Version}' qctl; dpkg --verify qctl
    sha256sum /usr/bin/qctl; systemctl show --property MainPID qctl
"""


def has_level(node: Debian, level: int) -> bool:
    return node.qctl("config get cluster/level").strip() == str(level)


def check_package_refuses(node: Debian, pattern: str) -> None:
    before, done = node.sh(INSTALLATION), node.attempt(f"dpkg --install {package(THIS)}")
    guarantee(done.returncode, f"the package was installed on {node.name}")
    print(find(f"qctl: nothing was installed: {pattern}", done.stderr)[0])
    expect(node.sh(INSTALLATION) == before, "the refused package has changed the installation")


def check_service_refuses(node: Debian, pattern: str) -> None:
    """Puts the new program in place without the package's scripts."""
    node.sh(f"dpkg-deb --extract {package(THIS)} /run/new; mv /run/new/usr/bin/qctl /usr/bin")
    node.attempt("systemctl restart qctl")
    until("the service to refuse", lambda: find(pattern, node.logs()), 60, 0.5)
    until("the service to stop", lambda: not node.status(), 60)


@upgrade.row(alone=True, version=[OLD], layout=["three"])
def refusal(cluster: Cluster[Debian]) -> None:
    """The package refuses a running cluster below level 6, names the step, and changes nothing.

    So does a program that was installed otherwise. The groups continue.
    """
    (a, b, c), web = cluster.nodes, add_web(cluster)
    for node in a, b:
        check_package_refuses(node, "(?s:.*level 5.*needs level 6\nnext: .*cluster upgrade.*first)")
    cluster.until_healthy()
    check_service_refuses(b, "still runs protocol level 5.*qctl cluster upgrade")
    b.unpack(OLD)
    b.start_service()
    cluster.until_healthy()
    expect(has_level(a, 5), "the level has changed")
    check_continues(web)
    c.power_off()
    check_service_refuses(a, "groups still run here under protocol level 5")


def upgrade_without_c(cluster: Cluster[Debian], stop: str) -> Workload:
    (a, b, c), web = cluster.nodes, add_web(cluster)
    a.qctl("config set apps/colour=green")
    c.until_says("config get apps/colour", "green")
    c.power_off()
    if stop == "command":
        a.until_says("status", "c is offline")
        a.qctl("cluster stop")
        for node in a, b:
            node.sh("systemctl stop qctl")
        for node in a, b:
            node.unpack(THIS)
        # The command waits for an owner, which needs the disks of both nodes.
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: node.qctl("cluster start"), [a, b]))
    else:
        for node in a, b:
            node.power_off()
        for node in a, b:
            node.boot()
            node.unpack(THIS)
        for node in a, b:
            node.start_service()
    until("the migration", lambda: has_level(b, 6))
    web.until_runs_after(time.monotonic())
    b.until_says("status", "web +is online")
    guarantee("green" in b.output("config get apps/colour"), "the migration has lost a value")
    b.qctl("config set apps/size=large")
    web.check_never_ran_twice()
    return web


@upgrade.row(alone=True, version=[OLD], layout=["three"])
def cold(cluster: Cluster[Debian]) -> None:
    """The manual's upgrade with all nodes stopped migrates the data although one node is absent."""
    upgrade_without_c(cluster, "command")


@upgrade.row(alone=True, version=[OLD], layout=["three"])
def old_node_returns(cluster: Cluster[Debian]) -> None:
    """A node that has missed a cold upgrade runs nothing with the old program, and loses nothing.

    Here the other nodes were stopped by a power cut.
    """
    (a, _, c), web = cluster.nodes, upgrade_without_c(cluster, "power")
    returned = time.monotonic()
    cluster.power_on(c)
    a.until_says("status", "c runs a qctl too old")
    guarantee(not a.succeeds("qctl group move web c --wait 10s"), "the old node has got a group")
    check_continues(web, returned)
    guarantee("green" in c.output("config get apps/colour"), "the old node has lost a value")
    c.sh("systemctl stop qctl")
    c.unpack(THIS)
    c.start_service()
    cluster.until_healthy()
    for key, value in ("colour", "green"), ("size", "large"):
        guarantee(value in c.output(f"config get apps/{key}"), f"c lacks apps/{key}")
    until("a higher level", lambda: c.qctl("cluster upgrade --yes"))
    web.check_never_ran_twice()


@upgrade.row(alone=True, version=[OLD], layout=["one"])
def old_monitor(cluster: Cluster[Debian]) -> None:
    """The package refuses a node until no group runs under a monitor older than 0.1.6."""
    [a], web = cluster.nodes, add_web(cluster)
    roll(cluster, PREVIOUS, a)
    until("level 6", lambda: a.qctl("cluster upgrade --yes"))
    a.until_says("node list", "web still runs under")
    check_package_refuses(a, ".*still runs these groups: web\nnext: .*qctl group restart web")
    check_continues(web)
    a.qctl("group restart web")
    until("the package to accept the node", lambda: a.succeeds(f"dpkg --install {package(THIS)}"))
    cluster.until_healthy()
