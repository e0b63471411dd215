"""Upgrades from the previous release, machine by machine, while the groups run."""

import re
import time

from matrix.array import loop_device
from matrix.checks import expect, guarantee, say, until
from matrix.cluster import Cluster
from matrix.lab import WORK
from matrix.releases import PREVIOUS
from rows.packages.debian import THIS, Debian
from rows.packages.host import check_upgrade_and_removal
from rows.packages.upgrade import add_web, check_continues, roll, upgrade

DATABASE = "/var/lib/qctl/database"
PASSWORD = "marked-password"


def witnesses(cluster: Cluster[Debian]) -> list[Debian]:
    return [cluster.witness] if isinstance(cluster.witness, Debian) else []


def make_changes(cluster: Cluster[Debian]) -> None:
    for node in cluster.nodes:
        node.qctl(f"config set apps/{node.name}={time.monotonic()}")


def has_plain_password(cluster: Cluster[Debian]) -> bool:
    search = f"grep -rqs --devices=skip --exclude='database*' {PASSWORD} /var/lib/qctl /run/qctl"
    is_on_array = any(PASSWORD.encode() in disk.file.read_bytes() for disk in cluster.disks)
    return is_on_array or any(machine.succeeds(search) for machine in cluster.members())


@upgrade.row(alone=True, version=[PREVIOUS], layout=["witness", "disk"])
def rolling(cluster: Cluster[Debian]) -> None:
    """A rolling upgrade, with a step back and a new protocol level, restarts no group."""
    (a, b), web = cluster.nodes, add_web(cluster)
    roll(cluster, THIS, b)
    b.until_says("status", f"mixed versions: {PREVIOUS}[^;]* on a")
    b.says("cluster check", "mixed versions")
    b.refuses("cluster upgrade --yes", f"a still runs qctl {PREVIOUS}")
    make_changes(cluster)
    puzzled = re.findall(".*(?:does not understand|cannot decode|cannot parse).*", a.qctl("events"))
    expect(not puzzled, f"the old node has not understood a message: {puzzled}")
    roll(cluster, PREVIOUS, b)
    roll(cluster, THIS, b, a)
    b.until_says("node list", "web still runs under")
    for witness in witnesses(cluster):
        a.until_says("cluster upgrade", "pi still runs")
        roll(cluster, THIS, witness)

    b.until_says("status", "next: qctl cluster upgrade")
    b.refuses("cluster upgrade", "cannot be undone")
    b.qctl(f"config set apps/password={PASSWORD}")
    until("the old level to store the password as it is", lambda: has_plain_password(cluster))
    b.qctl("cluster upgrade --yes")
    until("the idle cluster to erase the password", lambda: not has_plain_password(cluster), 60)
    make_changes(cluster)
    late = Debian("c", 3, a.networks)
    late.version = PREVIOUS
    late.boot()
    late.write("/run/token", a.qctl("cluster invite"))
    late.refuses(f"cluster join --name c --address {late.address} </run/token", "protocol level")
    check_continues(web)
    say(f"the group has kept its process, and paused for at most {web.longest_gap(0)} s")


@upgrade.row(alone=True, version=[PREVIOUS], layout=["witness", "disk"])
def downgrade(cluster: Cluster[Debian]) -> None:
    """After the level was raised, a node with the old program or its old data runs no group."""
    (a, b), web = cluster.nodes, add_web(cluster)
    roll(cluster, THIS, b, a, *witnesses(cluster))
    b.sh(f"cp {DATABASE} /run/old-database")
    until("a higher level", lambda: b.qctl("cluster upgrade --yes"))
    make_changes(cluster)
    b.unpack(PREVIOUS)
    b.until_says("status", "as seen by b")
    a.until_says("status", "b is offline")
    b.sh(f"systemctl stop qctl; cp /run/old-database {DATABASE}; systemctl start qctl")
    a.until_says("status", "b runs a qctl too old")
    check_continues(web)
    a.power_off()
    # Long enough for b to win the disk, and for every lease to end.
    time.sleep(15)
    guarantee(web.last().node == "a", "the old program has started the group")
    cluster.power_on(a)
    web.until_runs_after(time.monotonic())
    guarantee({tick.node for tick in web.ticks()} == {"a"}, "the old program has run the group")
    roll(cluster, THIS, b)
    cluster.check_failover(web)


@upgrade.row(alone=True, version=[PREVIOUS], layout=["one"])
def removal(cluster: Cluster[Debian]) -> None:
    """A unit and its secret outlast an upgrade, and a removal then ends the old monitor too."""
    check_upgrade_and_removal(cluster)


@upgrade.row(alone=True, version=[PREVIOUS], layout=["two"])
def reserved_disk(cluster: Cluster[Debian]) -> None:
    """A data disk that the release has reserved stays protected, until its node has cleaned up."""
    (a, b), lun = cluster.nodes, f"'emu:{WORK}/lun?nexus=hosts&size=1M'"
    device = loop_device(WORK / "image", 16 << 20)
    for node in cluster.nodes:
        node.after_boot = f"mknod {device} b 7 {device.stat().st_rdev & 255}"
        node.sh(node.after_boot)

    def is_reserved() -> bool:
        return "0xa8" in a.qctl(f"disk pr keys {lun}").lower()

    def has_no_warning(node: Debian) -> bool:
        return "reserves only" not in node.qctl("status")

    options = f"--prefer a --disk {device}:/srv/files --format ext4 --fence {lun}"
    files = cluster.add_workload("files", options)
    b.unpack(THIS)
    until("a mixed cluster without a warning", lambda: has_no_warning(a) and has_no_warning(b))
    a.unpack(THIS)
    until("a higher level", lambda: a.qctl("cluster upgrade --yes"))
    a.until_says("status", "accept_no_witness=yes")
    a.qctl("cluster set accept_no_witness=yes")
    until("a cluster without a warning", lambda: has_no_warning(a))
    check_continues(files)
    guarantee(is_reserved(), "the upgrade has released the disk")
    a.qctl("group restart files")
    until("a restarted group without a warning", lambda: has_no_warning(a))

    a.qctl("resource stop files.disk")
    guarantee(is_reserved(), "the group has released the disk with its file system")
    a.sh("qctl resource start files.disk; qctl group move files b")
    b.power_off()
    until("the group to stop while its node is lost", lambda: a.succeeds("qctl group stop files"))
    a.says("why files", "until b has cleaned up")
    guarantee(is_reserved(), "the disk was released although its node is lost")
    cluster.power_on(b)
    until("the disk to be free", lambda: not is_reserved())
    a.sh("qctl group start files; qctl group move files a")
    a.power_off()
    until("b to recover the log", lambda: b.qctl("cluster recover --yes --without a"))
    # The disk still has a key of the old log.
    b.until_says("status", "files +is online on b")
    files.check_never_ran_twice()
