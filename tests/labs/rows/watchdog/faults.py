"""Only a hung machine is reset, and no write arrives after its group has started elsewhere."""

import time

from matrix.checks import expect, find, guarantee
from matrix.lab import lab
from rows.watchdog.devices import is_armed
from rows.watchdog.pair import Pair, watchdog
from rows.watchdog.storage import ON_NFS, SERVER, gates


def processes(roles: str) -> str:
    """Returns a shell expression for the qctl processes with these first arguments."""
    return f"$(ps | awk '/ ({roles})( |$)/ {{ print $1 }}')"


HANGS = {
    "kernel": "echo 0 >/proc/sys/kernel/panic; echo c >/proc/sysrq-trigger",
    "processes": f"kill -STOP {processes('serve|keep-groups|keep-command')}",
}


@watchdog.row(lost=["node", "witness", "switch", "other-and-witness"])
def loss(pair: Pair, lost: str) -> None:
    """A loss of the network or the witness resets no machine, and disarms no watchdog."""
    for _ in range(lab.rounds(1, 5)):
        match lost:
            case "node":
                pair.cut_off(pair.host)
            case "witness":
                pair.outlast(pair.witness.frozen())
            case "switch":
                pair.lose_switch()
            case "other-and-witness":
                pair.outlast(pair.witness.frozen(), pair.other.silenced())
        pair.settle()


@watchdog.row(what=HANGS)
def hang(pair: Pair, what: str) -> None:
    """A machine on which nothing can freeze the group is reset before that starts elsewhere."""
    pair.hung = host = pair.host
    host.sh("sync -f /")
    # The pause lets the command return.
    host.spawn(f"sleep 1; {HANGS[what]}")
    began = time.monotonic() + 1
    pair.until("the reset", lambda: not host.is_on, 0.05)
    print(f"reset after {time.monotonic() - began:.1f} s")
    guarantee(pair.storage.latest["mail"][0].node == host.name, "mail started before the reset")
    pair.writer(away_from=host)
    print(f"mail wrote elsewhere after {time.monotonic() - began:.1f} s")
    pair.cluster.power_on(host)
    pair.hung = None
    pair.settle()


@watchdog.row()
def sabotage(pair: Pair) -> None:
    """Without a gate, the checker sees a write arrive after the group has started elsewhere."""
    pair.create_on(pair.other, "undeclared", "-- /bin/load /srv/nfs")
    pair.cut_off(pair.other, "undeclared")
    pair.until("a late write", lambda: pair.storage.late_writes)
    # The cluster reports the mount, so it is not healthy before the group is gone.
    pair.nodes[0].until_says("status", "undeclared writes to /srv/nfs")
    pair.cluster.qctl("group delete undeclared --yes --wait 2m")
    pair.settle()


@watchdog.row()
def move(pair: Pair) -> None:
    """A move loses no write, leaves another group on the mount alone, and disarms the old host."""
    host = pair.host
    pair.create_on(host, "stays", ON_NFS)
    old, neighbour = pair.writer(), pair.writer("stays")
    pair.cluster.qctl(f"group move mail {pair.other.name} --wait 2m")
    files = (pair.storage.folder / f"{old}.{kind}" for kind in ("cached", "closed"))
    cached, closed = (file.stat().st_size for file in files)
    guarantee(cached >= closed, f"the move has lost writes: {cached} of {closed} bytes are there")
    expect(pair.writer("stays") == neighbour, "the move has restarted another group")
    pair.delete("stays")
    pair.until("the idle watchdog to be disarmed", lambda: not is_armed(host))


@watchdog.row()
def service_killed(pair: Pair) -> None:
    """The gate closes without the service while the server is in reach, and the next one drains."""
    host, file = pair.host, f"/srv/nfs/{pair.writer()}.cached"
    host.sh(f"kill -KILL {host.service()}")
    pair.writer(away_from=host)
    host.sh(f"(echo late >>{file}) & sleep 2; kill -KILL $!")
    host.start_service()
    pair.settle()


@watchdog.row()
def keeper_killed(pair: Pair) -> None:
    """A new watchdog keeper takes over from a killed one in time."""
    pair.host.sh(f"kill -KILL {processes('keep-watchdog')}")
    pair.outlast_watchdog()
    pair.settle()


@watchdog.row()
def shared_mount(pair: Pair) -> None:
    """A second group on a drained mount is restarted, since it has lost writes."""
    pair.create_on(pair.host, "pinned", ON_NFS)
    pair.cluster.qctl(f"group set pinned only={pair.host.name}")
    before = pair.writer("pinned")
    pair.cut_off(pair.host)
    guarantee(pair.writer("pinned") != before, "a group continued although it had lost writes")
    pair.delete("pinned")


@watchdog.row()
def server_by_address(pair: Pair) -> None:
    """A gate on the network of nodes and witness holds back a socket, but no quorum disk."""
    pair.create_on(pair.host, "stream", "--unfenced-storage 10.0.0.0/24 -- /bin/stream")
    pair.lose_switch()
    pair.settle()
    host = pair.cluster.named(pair.writer("stream").node)
    pair.cut_off(host, "stream")
    pair.until_gate_is_gone(host, "stream")
    guarantee(":7000 " not in host.sh("netstat -tn"), "the old connection still exists")
    pair.delete("stream")


@watchdog.row()
def own_mount(pair: Pair) -> None:
    """A group that mounts NFS itself is drained and unmounted."""
    host, agent = pair.host, f"--ocf heartbeat:Filesystem device={SERVER}:/data directory=/srv/own"
    pair.create_on(host, "mounts", f"{agent} -- /bin/load /srv/own")
    pair.cut_off(host)
    pair.writer("mounts", away_from=host)
    pair.until_gate_is_gone(host, "mounts")
    guarantee("/srv/own" not in host.sh("mount"), "the old mount still exists")
    pair.delete("mounts")


@watchdog.row()
def own_disk(pair: Pair) -> None:
    """A file system on an unfenced disk is flushed, shut down and mounted again."""
    host, disk = pair.host, "--fence none --format ext4 --disk /dev/vg0/db:/srv/own"
    host.qctl(f"group create disk --wait 2m --only {host.name} {disk} -- /bin/load /srv/own")
    pair.lose_switch()
    find("shut down requested", host.sh("dmesg"))
    pair.until("a restart", lambda: host.sh("ls /srv/own").count(".closed") > 1)
    pair.delete("disk")


@watchdog.row()
def failed_drain(pair: Pair) -> None:
    """A drain that cannot reach its mount keeps the gate closed, and status asks for a reboot."""
    host = pair.host
    with host.silenced():
        pair.writer(away_from=host)
        host.sh("mount -t tmpfs cover /srv")
    pair.until("a request to reboot", lambda: pair.nodes[0].says("status", f"reboot {host.name}"))
    expect(not pair.cluster.status().get("healthy"), "the cluster counts as healthy")
    guarantee("mail" in gates(host), "the gate was removed without a drain")
    host.sh("umount /srv")
    pair.settle()


@watchdog.row()
def shutdown(pair: Pair) -> None:
    """A shutdown without the service drains the storage."""
    host = pair.host
    host.sh(f"kill -KILL {host.service()}")
    pair.writer(away_from=host)
    host.qctl("node leave --shutdown")
    expect(not gates(host), "a gate has outlived the shutdown")
    host.sh("sync")
    host.start_service()
    pair.settle()
