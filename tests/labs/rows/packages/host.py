"""The package on one host, from its installation to its purge. No earlier release is needed."""

import time

from matrix.array import Disk
from matrix.checks import expect, find, until
from matrix.cluster import OUTSIDER_NUMBER, Cluster
from matrix.lab import lab
from matrix.namespace import Namespace
from matrix.rows import setup
from matrix.workload import Workload
from rows.packages.debian import THIS, Debian, pack

SECRET = "value-of-the-secret"
DROP_INS = "ls /run/systemd/system/*.d/zz-qctl*"
SECRETS = f"grep --recursive --quiet --no-messages --devices=skip {SECRET} /run/qctl"


@setup(prepare=pack)
def package() -> Debian:
    host = Debian("a", 1)
    # A purge cannot remove mount points.
    host.kept = []
    host.boot()
    return host


def booted(name: str, number: int) -> Namespace:
    (machine := Namespace(name, number)).boot()
    return machine


def found(host: Debian, array: Namespace) -> Cluster[Debian]:
    host.unpack(THIS)
    cluster = Cluster([host])
    # Each row has a disk of its own.
    cluster.disks.append(Disk(array, lab.results.name))
    cluster.form()
    return cluster


def add_shop(host: Debian) -> None:
    host.write("/etc/systemd/system/shop.service", "[Service]\nExecStart=/bin/sleep infinity\n")
    host.sh("systemctl daemon-reload")
    host.qctl("secret set db", SECRET)
    host.qctl("group create shop --service shop --secret db")
    host.qctl(f"group set shop only={host.name}")


def is_clean(host: Debian) -> bool:
    has_remains = host.succeeds(DROP_INS) or host.succeeds(SECRETS)
    expect(not has_remains, "a drop-in or a secret remains")
    host.sh("systemctl start shop; systemctl stop shop")
    return True


def purge(host: Debian) -> None:
    host.sh("dpkg --purge qctl; test ! -e /etc/qctl; test ! -e /var/lib/qctl")
    units = host.sh("systemctl list-units --no-legend --state=active 'qctl*'")
    expect(not units, f"a purge leaves units running: {units}")


def check_upgrade_and_removal(cluster: Cluster[Debian]) -> Workload:
    [host], web = cluster.nodes, cluster.add_workload("web")
    add_shop(host)
    host.unpack(THIS)
    cluster.until_healthy()
    expect(host.runs_installed_program(), "the service runs the old program")
    web.until_runs_after(time.monotonic())
    web.longest_pause(0)
    for unit in "qctl-groups", "qctl-shutdown":
        expect(host.is_active(unit), f"without {unit}, a shutdown is a crash for the groups")
    host.sh(f"{DROP_INS}; {SECRETS}")

    host.sh("dpkg --remove qctl; test ! -e /usr/bin/qctl; test -d /var/lib/qctl")
    expect(not host.succeeds("pgrep --exact perl"), "a group's process outlives the package")
    units = host.sh("systemctl list-units --no-legend 'qctl*'")
    expect(not units, f"a removal leaves units: {units}")
    is_clean(host)
    return web


@package.row()
def files(host: Debian) -> None:
    """The manual, the completions and the fence agent work, and without a cluster nothing runs."""
    host.unpack(THIS)
    host.sh("zgrep --quiet 'EXIT STATUS' /usr/share/man/man1/qctl.1.gz")
    host.sh("bash -n /usr/share/bash-completion/completions/qctl")
    find('<resource-agent name="fence_qctl"', host.sh("fence_qctl --action metadata"))
    host.sh("systemctl enable --now qctl")
    find("^inactive$", host.attempt("systemctl is-active qctl").stdout)
    purge(host)


@package.row()
def upgrade_and_removal(host: Debian) -> None:
    """An upgrade keeps the groups, a removal ends them, and a new installation resumes them."""
    web = check_upgrade_and_removal(found(host, array := booted("array", OUTSIDER_NUMBER)))
    host.unpack(THIS)
    host.sh("qctl cluster start; qctl node resume")
    web.until_runs_after(time.monotonic())
    purge(host)
    array.power_off()


@package.row()
def witness(host: Debian) -> None:
    """A witness runs in an enabled unit, which starts it again after a crash."""
    host.unpack(THIS)
    cluster = Cluster([booted("b", 2), booted("c", 3)])
    cluster.witness, host.is_witness = host, True
    cluster.form()
    host.sh("systemctl is-active qctl-witness; systemctl is-enabled qctl-witness")
    host.sh("systemctl kill --signal KILL qctl-witness")
    until("both nodes to reach the witness", lambda: host.succeeds("qctl witness status"))
    cluster.until_healthy()
    purge(host)
    host.is_witness = False
    for node in cluster.nodes:
        node.power_off()


@package.row()
def leave_and_eviction(host: Debian) -> None:
    """A node that leaves or is evicted keeps no drop-in and no secret, and frees its units."""
    cluster = found(host, array := booted("array", OUTSIDER_NUMBER))
    add_shop(host)
    cluster.admit(peer := booted("peer", 4))
    host.qctl("node leave --shutdown")
    until("a node that has left to clean up", lambda: is_clean(host))
    host.qctl("cluster start")
    until("a node that has returned to run its unit", lambda: host.is_active("shop"))
    host.sh(DROP_INS)

    # An owner cannot be evicted. The pause hands the quorum disk over.
    host.qctl("node pause --keep")
    until("the peer to own the disk", lambda: host.status().get("owner") == peer.name)
    # The peer has no systemd, so it must not get the unit.
    peer.output("node pause peer --keep")
    peer.qctl("group set shop only=")
    peer.qctl(f"node evict {host.name} --yes")
    until("an evicted node to clean up", lambda: is_clean(host))
    purge(host)
    for machine in peer, array:
        machine.power_off()
