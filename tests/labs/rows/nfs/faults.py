"""The server moves, loses its node, or falls silent."""

import time
from collections.abc import Callable
from contextlib import ExitStack

from matrix.checks import expect, say, until
from matrix.cluster import FABRICS
from matrix.lab import lab
from matrix.qemu.machine import Qemu
from rows.nfs.file_san import FileSan, nfs, processes
from rows.nfs.shares import PATIENCE_S, STOLEN, Share

NFS_LEASE_S = 90
NODE_LEASE_S = 30


def power_loss(san: FileSan) -> None:
    san.active.sh("sync -f /")
    san.active.power_off()
    san.until_taken_over()
    san.rejoin(san.standby)


def partition(san: FileSan, is_owner: bool) -> None:
    """A member loses only its peer, so its disk reports a conflict. An owner loses the SAN too.

    The clients still reach both nodes.
    """
    if (san.owner() is san.active) != is_owner:
        san.switch_over()
        san.check()
    with ExitStack() as cuts:
        cuts.enter_context(san.partitioned(san.active))
        if is_owner:
            cuts.enter_context(san.active.silenced(*FABRICS))
        san.until_taken_over()


FAULTS: dict[str, Callable[[FileSan], None]] = {
    "move": FileSan.switch_over,
    "power": power_loss,
    "cut-member": lambda san: partition(san, is_owner=False),
    "cut-owner": lambda san: partition(san, is_owner=True),
}


@nfs.row(fault=FAULTS)
def failover(san: FileSan, fault: str) -> None:
    """The client keeps its lock and its synced writes when another node takes the server over."""
    for _ in range(lab.rounds(1, 5)):
        began = time.monotonic()
        FAULTS[fault](san)
        san.files.report_pause(began, san.active)
        san.check()


def create_samba(san: FileSan) -> Share:
    """Follows the manual's recipe, with a command instead of the systemd unit."""
    share = san.add_share("samba", "10.0.0.52", "/srv/samba/office")
    san.create_group(share, "/dev/mapper/lun2")
    for node in san.nodes:
        node.sh("mkdir -p /var/log/samba /var/cache/samba /var/lib/samba; sync")
    server = "mkdir -p /run/samba; exec /usr/sbin/smbd --foreground --no-process-group"
    san.active.sh(f"""
        mkdir -p /run/samba /srv/samba/state {share.directory}; chown clerk {share.directory}
        printf 'lab\\nlab\\n' | smbpasswd -s -a clerk
        qctl resource add samba.server command "command=sh -c '{server}'" \
            --needs samba.disk --needs samba.address --wait 0
    """)
    options = "vers=3.1.1,hard,username=clerk,password=lab"
    mount = f"mount -t cifs //{share.address}/office /mnt/samba -o {options}"
    for client in san.client, san.rival:
        client.sh(f"mkdir /mnt/samba; until {mount}; do sleep 3; done")
    share.start(san.client, san.rival)
    return share


def observe_samba(san: FileSan, share: Share) -> None:
    rows, refusals = share.rows + 3, share.refusals + 2

    def has_failed() -> bool:
        return any(text.startswith("write") for text in share.mishaps)

    until("Samba's client", lambda: share.rows > rows or has_failed(), PATIENCE_S)
    until("its rival", lambda: share.refusals > refusals or STOLEN in share.mishaps, PATIENCE_S)
    share.check_rows(san.active)
    say(f"Samba's clients have seen: {', '.join(share.mishaps) or 'nothing'}")
    if STOLEN in share.mishaps or has_failed():
        share.stop()
        share.start(san.client, san.rival)


@nfs.row(long=True)
def samba(san: FileSan) -> None:
    """An SMB client loses no synced write in the same faults. What becomes of its lock is shown."""
    share = create_samba(san)
    san.groups.append(share.name)
    for name, fault in FAULTS.items():
        san.check()
        say(name)
        fault(san)
        observe_samba(san, share)
    share.stop()
    san.groups.remove(share.name)
    san.change(f"/groups/{share.name}/stop")


def is_link_up(node: Qemu) -> bool:
    """Fails if the node no longer has the server's namespace."""
    return ",UP" in node.sh("nsenter -n/run/qctl/nfs/alpha/files/nfs/net ip link show clients")


def signal_services(nodes: list[Qemu], signal: str) -> None:
    for node in nodes:
        node.sh(f"kill -{signal} {processes(node, ' serve$')}")


def resume(san: FileSan) -> None:
    """Continues both services, and waits for the group on whichever node gets it."""
    signal_services([san.active, san.standby], "CONT")
    resumed = time.monotonic()
    until("a write", lambda: san.files.synced_at[-1] > resumed or san.files.mishaps, PATIENCE_S)
    san.active = next(node for node in san.nodes if node.number == san.files.announcements[-1][1])
    san.check_files()


def stall(san: FileSan, silence_s: float) -> bool:
    """Stops both services until the server is silent. Returns whether the same one continues."""
    server = processes(san.active, "nfsdcld")
    signal_services([san.standby, san.active], "STOP")
    until("silence", lambda: not is_link_up(san.active), PATIENCE_S, 1)
    time.sleep(silence_s)
    resume(san)
    return processes(san.active, "nfsdcld") == server


@nfs.row(long=True)
def thaw(san: FileSan) -> None:
    """A server falls silent when its node's lease ends, and the same one continues afterwards."""
    expect(stall(san, 0), "the server has not been thawed")


@nfs.row()
def long_silence(san: FileSan) -> None:
    """A server that was silent beyond its clients' leases restarts, so that they can reclaim."""
    # The lease of an idle client runs out too.
    san.client.sh(f"mkdir /mnt/idle; mount.nfs {san.files.address}:/ /mnt/idle -o vers=4.1")
    expect(not stall(san, NFS_LEASE_S + 10), "the server was thawed after the clients' lease")
    san.client.sh("umount /mnt/idle")


@nfs.row()
def backstop(san: FileSan) -> None:
    """The service silences the server if the monitor and its keepers hang past the lease."""
    node, hung = san.active, processes(san.active, "keep-groups|keep-command")
    expect(hung, "the monitor was not found")
    # The services stall too until then, or they would replace the monitor in time.
    signal_services(san.nodes, "STOP")
    node.sh(f"kill -STOP {hung}")
    time.sleep(NODE_LEASE_S + 5)
    expect(is_link_up(node), "something other than the service has silenced the server")
    signal_services([node], "CONT")
    until("silence", lambda: not is_link_up(node), PATIENCE_S)
    expect(processes(node, "keep-groups|keep-command") == hung, "only a new monitor silenced it")
    node.sh(f"kill -CONT {hung} 2>&- || true")
    resume(san)
