"""What a server must do besides failing over."""

from matrix.checks import expect, until
from rows.nfs.file_san import CLIENTS, FileSan, nfs, processes
from rows.nfs.shares import PATIENCE_S

ODD_PATH = '/srv/files/a "b" #*(rw)'


def until_degraded(san: FileSan, symptom: str) -> None:
    """Waits until the standby has this fault of the server among its conditions."""

    def is_reported() -> bool:
        status = san.standby.status()
        found = [one["details"].get("symptom") for one in status.get("conditions", [])]
        return symptom in found and not status["healthy"]

    until(f"the symptom {symptom}", is_reported, PATIENCE_S, 1)


@nfs.row(long=True)
def beside_host_server(san: FileSan) -> None:
    """The group's visit does not disturb a node's own NFS server and its client."""
    node = san.standby
    share = san.add_share("bare", node.address, "/bare")
    node.sh(f"""
        mkdir -p /bare /var/lib/nfs/rpc_pipefs /run/rpcbind; chown _rpc /run/rpcbind; rpcbind
        mount -t nfsd none /proc/fs/nfsd; mount -t rpc_pipefs none /var/lib/nfs/rpc_pipefs
        /usr/sbin/exportfs -o rw,no_root_squash,fsid=0 {CLIENTS}:/bare
        /usr/sbin/nfsdcld -p /var/lib/nfs/rpc_pipefs; /usr/sbin/rpc.mountd; sleep 3
        /usr/sbin/rpc.nfsd -N 3 8
    """)
    san.mount(share, san.client, "/")
    share.start(san.client, None)

    def state() -> str:
        return node.sh("/usr/sbin/rpcinfo -p; cat /var/lib/nfs/etab /proc/fs/nfsd/threads")

    before = state()
    for _ in range(2):
        san.switch_over()
        expect(state() == before, f"the host's server had {before}, and has {state()}")
    share.until_served()
    share.check_clients()
    share.stop()
    san.client.sh("umount /mnt/bare")
    node.sh(f"/usr/sbin/rpc.nfsd 0; kill {processes(node, 'nfsdcld|mountd|rpcbind')}")


@nfs.row()
def exports(san: FileSan) -> None:
    """An export is added, restricted and removed without a restart, and a link is not exported."""
    node, rival, server = san.active, san.rival, processes(san.active, "nfsdcld")
    odd = f"'/mnt/root{ODD_PATH}'"

    def becomes(command: str, is_allowed: bool) -> None:
        what = f"{command} to be {'allowed' if is_allowed else 'denied'}"
        until(what, lambda: rival.succeeds(command) == is_allowed, 60, 1)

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
    san.switch_over()
    expect(rival.sh("ls /mnt/root/srv/files").split() == ["office"], "the root has other entries")
    rival.sh("umount /mnt/root/srv/files/* 2>&- || true; umount -l /mnt/root")


@nfs.row()
def strangers(san: FileSan) -> None:
    """A machine that no export lists cannot even connect."""
    stranger, share = san.standby, san.files
    connect = f"nc -w 3 {share.address} 2049 </dev/null"

    def admits(clients: str, is_expected: bool) -> None:
        san.active.sh(f"qctl resource set files.nfs export={share.directory}:{clients}")
        until(f"only {clients}", lambda: stranger.succeeds(connect) == is_expected, 60, 1)

    admits(f"{san.client.address},{san.rival.address}", False)
    admits(CLIENTS, True)


@nfs.row(long=True)
def two_servers(san: FileSan) -> None:
    """A server on LVM shares the node and leaves it, without a reconnect of the first's client."""
    share = san.add_share("more", "10.0.0.53", "/srv/more/office")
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


@nfs.row()
def grace(san: FileSan) -> None:
    """The grace period waits for a client that is late, and ends when it has reclaimed."""
    node, table = san.standby, f"ip route %s blackhole {san.files.address}"
    san.client.sh(table % "add")
    san.move_groups()
    san.active = node
    san.until_status("grace period")
    node.says("status", "grace period")
    san.client.sh(table % "del")
    san.until_groups_on(node, san.groups)
    san.check_files()
    until("the end of grace", lambda: "grace period" not in str(node.status()), 30, 1)


@nfs.row(long=True)
def missing_program(san: FileSan) -> None:
    """Status names the package that a standby lacks, and the group is not sent there."""
    node = san.standby
    node.sh("mv /usr/sbin/nfsdcld /")
    san.until_status("install nfs-kernel-server")
    moved = san.active.api.request("/groups/files/move", {"to": node.name})
    expect(not moved, "the group was sent to a node without nfsdcld")
    node.sh("mv /nfsdcld /usr/sbin; sync")


@nfs.row(long=True)
def failures(san: FileSan) -> None:
    """The server restarts when a daemon has exited, and when its threads are gone."""

    def survive(damage: str) -> None:
        old = processes(san.active, "rpc.mountd")
        san.active.sh(damage % old)
        until("a restart", lambda: processes(san.active, "rpc.mountd") not in ("", old), 120, 2)
        san.check_files()

    survive("kill -9 %s")
    survive("echo 0 >/proc/%s/root/proc/fs/nfsd/threads")


@nfs.row()
def full_disk(san: FileSan) -> None:
    """The locks survive two moves of a disk that is full to its last block, and closed to root."""
    fill = "cat /dev/zero >>/srv/files/filler 2>&- || true; sync"
    san.active.sh(f"fallocate -l 1M {san.files.directory}/{san.files.file}")
    san.active.sh("chown nobody /srv/files; chmod 700 /srv/files")
    for _ in range(2):
        san.active.sh(f"{fill}; {fill}")
        until_degraded(san, "full")
        san.switch_over()
    san.active.sh("rm /srv/files/filler; chmod 755 /srv/files")


@nfs.row(long=True)
def replaced(san: FileSan) -> None:
    """Status reports that an export or the records were swapped for a copy, until it is undone."""
    node = san.active
    for path, symptom in (san.files.directory, "export"), ("/srv/files/.qctl-nfs", "records"):
        node.sh(f"mv {path} /srv/files/old; cp -a /srv/files/old {path}")
        until_degraded(san, f"{symptom}-replaced")
        node.sh(f"rm -r {path}; mv /srv/files/old {path}")
        san.check()
    san.switch_over()
