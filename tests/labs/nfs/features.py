"""What a server must do besides failing over. The first client holds its lock throughout."""

import time
from collections.abc import Callable

from file_san import CLIENTS, FileSan
from guests import Host
from lab import expect, until
from rounds import Pause, move
from shares import PATIENCE_S

START_NFSD = "/usr/sbin/rpc.nfsd -N 3 8"
NFS_LEASE_S = 90
NODE_LEASE_S = 30
ODD_PATH = '/srv/files/a "b" #*(rw)'


def processes(node: Host, pattern: str) -> str:
    """Returns the IDs of the guest's processes that match."""
    return " ".join(node.sh(f"ps -o pid,args | awk '/{pattern}/ && !/awk/ {{print $1}}'").split())


def until_degraded(san: FileSan, symptom: str) -> None:
    """Waits until the standby has this fault of the server among its conditions."""

    def is_reported() -> bool:
        status = san.standby.client.status()
        found = [one["details"].get("symptom") for one in status.get("conditions", [])]
        return symptom in found and not status["healthy"]

    until(f"the symptom {symptom}", is_reported, PATIENCE_S, 1)


def is_link_up(node: Host) -> bool:
    """Fails if the node no longer has the server's namespace."""
    return ",UP" in node.sh("nsenter -n/run/qctl/nfs/san/files/nfs/net ip link show clients")


def beside_host_server(san: FileSan) -> Pause:
    """Times a restart of a node's own server, which the group's visit then must not disturb."""
    node = san.standby
    share = san.add_share("bare", node.address, "/bare")
    node.sh(f"""
        mkdir -p /bare /var/lib/nfs/rpc_pipefs /run/rpcbind; chown _rpc /run/rpcbind; rpcbind
        mount -t nfsd none /proc/fs/nfsd; mount -t rpc_pipefs none /var/lib/nfs/rpc_pipefs
        /usr/sbin/exportfs -o rw,no_root_squash,fsid=0 {CLIENTS}:/bare
        /usr/sbin/nfsdcld -p /var/lib/nfs/rpc_pipefs; /usr/sbin/rpc.mountd; sleep 3; {START_NFSD}
    """)
    san.mount(share, san.client, "/")
    share.start(san.client, None)
    began = time.monotonic()
    node.sh(f"/usr/sbin/rpc.nfsd 0; {START_NFSD}")
    ready = time.monotonic()
    share.until_served()
    pause = Pause(share.pause(began), share.reconnect_delay(ready))

    def state() -> str:
        return node.sh("/usr/sbin/rpcinfo -p; cat /var/lib/nfs/etab /proc/fs/nfsd/threads")

    before = state()
    for _ in range(2):
        move(san)
        expect(state() == before, f"the host's server had {before}, and has {state()}")
    share.until_served()
    share.check_clients()
    share.stop()
    san.client.sh("umount /mnt/bare")
    node.sh(f"/usr/sbin/rpc.nfsd 0; kill {processes(node, 'nfsdcld|mountd|rpcbind')}")
    return pause


def exports(san: FileSan) -> None:
    """Adds, changes and removes an export while the first client keeps its connection."""
    node, rival, server = san.active, san.rival, processes(san.active, "nfsdcld")
    odd = f"'/mnt/root{ODD_PATH}'"

    def becomes(command: str, is_allowed: bool) -> None:
        def has_effect() -> bool:
            return ("allowed" in rival.sh(f"{command} && echo allowed || true")) == is_allowed

        until(f"{command} to be {'allowed' if is_allowed else 'denied'}", has_effect, 60, 1)

    def set_export(clients: str) -> None:
        node.sh(f"qctl resource set files.nfs 'export2={ODD_PATH}:{clients}'")

    rival.sh(f"mkdir -p /mnt/root; mount.nfs {san.files.address}:/ /mnt/root -o vers=4.2,noac")
    set_export(CLIENTS)
    becomes(f"ls {odd}", True)
    becomes(f"touch {odd}/squashed", False)
    set_export(f"{CLIENTS},no_root_squash")
    becomes(f"touch {odd}/root", True)
    node.sh("""
        qctl config export | sed s/no_root_squash/no_root_squash,ro/ >/run/cluster.toml
        qctl config apply /run/cluster.toml --yes
    """)
    becomes(f"touch {odd}/root", False)
    becomes(f"cat {odd}/root", True)
    set_export(san.client.address)
    becomes(f"cat {odd}/root", False)
    node.sh("ln -s /etc /srv/files/link")
    node.sh(f"qctl resource set files.nfs export2=/srv/files/link:{CLIENTS}")
    until_degraded(san, "not-exported")
    node.sh("qctl resource set files.nfs export2=")
    expect(processes(node, "nfsdcld") == server, "a change of the exports has restarted the server")
    move(san)
    expect(rival.sh("ls /mnt/root/srv/files").split() == ["office"], "the root has other entries")
    rival.sh("umount /mnt/root/srv/files/* 2>&- || true; umount -l /mnt/root")


def strangers(san: FileSan) -> None:
    """A machine that no export lists cannot even connect."""
    stranger, share = san.standby, san.files

    def admits(clients: str, is_expected: bool) -> None:
        def has_effect() -> bool:
            attempt = f"nc -w 3 {share.address} 2049 </dev/null && echo connected || true"
            return ("connected" in stranger.sh(attempt)) == is_expected

        san.active.sh(f"qctl resource set files.nfs export={share.directory}:{clients}")
        until(f"the server to admit only {clients}", has_effect, 60, 1)

    admits(f"{san.client.address},{san.rival.address}", False)
    admits(CLIENTS, True)


def two_servers(san: FileSan) -> None:
    """A server on LVM shares the node and leaves it, without a reconnect of the first's client."""
    share = san.add_share("more", "192.0.2.53", "/srv/more/office")
    connections = len(san.files.connected_at)
    san.active.sh("vgcreate vg /dev/mapper/lun3; lvcreate -n more -L 32M vg")
    san.create_server(share, "/dev/vg/more")
    share.start(san.client, None)
    san.change("/groups/more/move", to=san.standby.name)
    san.until_groups_on(san.standby, ["more"])
    share.until_served()
    share.check_clients()
    share.check_rows(san.standby)
    expect(len(san.files.connected_at) == connections, "the other server's client was disturbed")
    share.stop()
    san.client.sh("umount /mnt/more")
    san.change("/groups/more/stop")


def grace(san: FileSan) -> None:
    """The grace period waits for a client that is late, and ends when it has reclaimed."""
    node, table = san.standby, f"ip route %s blackhole {san.files.address}"
    san.client.sh(table % "add")
    san.move_groups()
    san.active = node
    san.until_status("grace period")
    text = node.sh("qctl status || true")
    expect("grace period" in text, f"status does not show the grace period: {text}")
    san.client.sh(table % "del")
    san.until_groups_on(node, san.groups)
    san.check_files()
    until("the end of grace", lambda: "grace period" not in str(node.client.status()), 30, 1)


def missing_program(san: FileSan) -> None:
    node = san.standby
    node.sh("mv /usr/sbin/nfsdcld /")
    san.until_status("install nfs-kernel-server")
    moved = san.active.client.request("/groups/files/move", {"to": node.name})
    expect(not moved, "the group was sent to a node without nfsdcld")
    node.sh("mv /nfsdcld /usr/sbin; sync")


def failures(san: FileSan) -> None:
    """The check notices a daemon's exit, and threads that are gone. The server restarts."""

    def survive(damage: str) -> None:
        old = processes(san.active, "rpc.mountd")
        san.active.sh(damage % old)
        until("a restart", lambda: processes(san.active, "rpc.mountd") not in ("", old), 120, 2)
        san.check_files()

    survive("kill -9 %s")
    survive("echo 0 >/proc/%s/root/proc/fs/nfsd/threads")


def full_disk(san: FileSan) -> None:
    """The locks survive two moves of a disk that is full to its last block, and closed to root."""
    fill = "cat /dev/zero >>/srv/files/filler 2>&- || true; sync"
    san.active.sh(f"fallocate -l 1M {san.files.directory}/{san.files.file}")
    san.active.sh("chown nobody /srv/files; chmod 700 /srv/files")
    for _ in range(2):
        san.active.sh(f"{fill}; {fill}")
        until_degraded(san, "full")
        move(san)
    san.active.sh("rm /srv/files/filler; chmod 755 /srv/files")


def replaced(san: FileSan) -> None:
    """An operator swaps the export, and then the records, for a copy, and undoes that."""
    node = san.active
    for path, symptom in (san.files.directory, "export"), ("/srv/files/.qctl-nfs", "records"):
        node.sh(f"mv {path} /srv/files/old; cp -a /srv/files/old {path}")
        until_degraded(san, f"{symptom}-replaced")
        node.sh(f"rm -r {path}; mv /srv/files/old {path}")
        san.until_ready()
    move(san)


def signal_services(nodes: list[Host], signal: str) -> None:
    for node in nodes:
        node.sh(f"kill -{signal} {processes(node, ' serve$')}")


def resume(san: FileSan) -> None:
    """Continues both services, and waits for the group on whichever node gets it."""
    signal_services([san.active, san.standby], "CONT")
    resumed = time.monotonic()
    until("a write", lambda: san.files.synced_at[-1] > resumed or san.files.mishaps, PATIENCE_S)
    san.find_active()
    san.check_files()


def stall(san: FileSan, silence_s: float) -> bool:
    """Stops both services until the server is silent. Returns whether the same one continues."""
    server = processes(san.active, "nfsdcld")
    signal_services([san.standby, san.active], "STOP")
    until("silence", lambda: not is_link_up(san.active), PATIENCE_S, 1)
    time.sleep(silence_s)
    resume(san)
    return processes(san.active, "nfsdcld") == server


def thaw(san: FileSan) -> None:
    expect(stall(san, 0), "the server has not been thawed")


def long_silence(san: FileSan) -> None:
    """The clients' leases run out, also that of an idle one. Only a restart lets them reclaim."""
    san.client.sh(f"mkdir /mnt/idle; mount.nfs {san.files.address}:/ /mnt/idle -o vers=4.1")
    expect(not stall(san, NFS_LEASE_S + 10), "the server was thawed after the clients' lease")
    san.client.sh("umount /mnt/idle")


def backstop(san: FileSan) -> None:
    """The monitor and its keepers hang past the lease, so the service must silence the server.

    The services stall too until then, or they would replace the monitor in time.
    """
    node, hung = san.active, processes(san.active, "keep-groups|keep-command")
    expect(hung, "the monitor was not found")
    signal_services(san.nodes, "STOP")
    node.sh(f"kill -STOP {hung}")
    time.sleep(NODE_LEASE_S + 5)
    expect(is_link_up(node), "something other than the service has silenced the server")
    signal_services([node], "CONT")
    until("silence", lambda: not is_link_up(node), PATIENCE_S)
    expect(processes(node, "keep-groups|keep-command") == hung, "only a new monitor silenced it")
    node.sh(f"kill -CONT {hung} 2>&- || true")
    resume(san)


FEATURES: dict[str, Callable[[FileSan], None]] = {
    "exports": exports,
    "strangers": strangers,
    "two-servers": two_servers,
    "grace": grace,
    "missing-program": missing_program,
    "failures": failures,
    "full-disk": full_disk,
    "replaced": replaced,
    "thaw": thaw,
    "long-silence": long_silence,
    "backstop": backstop,
}
