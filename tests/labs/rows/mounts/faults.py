"""Stops, kills, pauses, lost paths and hand-overs, none of which may lose a synced row."""

import struct
import time

from matrix.checks import expect, find, guarantee, until
from matrix.cluster import FABRICS
from matrix.lab import lab
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import Nvme
from rows.mounts.contenders import PATIENCE_S, Contenders, mounts

ISCSI = ["iscsi"]
PATIENT = "--again --freeze-for 5m"
IN_USE = 107
# Four defend intervals of the profile `classic`.
REGISTRATION_S = 12
# Long enough for the kernel to drop its sessions, and for multipath to queue.
PAUSE_S = 30


def refusal(san: Contenders, node: Qemu) -> str:
    done = node.attempt(san.line(node))
    expect(done.returncode == IN_USE, f"a disk in use gives {done}")
    return done.stdout + done.stderr


def kill(san: Contenders, node: Qemu) -> None:
    """Kills qctl, its keeper and its guard at once, so that none can end the descendant."""
    node.sh("""
        all="$(cat /run/arbiter /run/keeper) $(pidof cmd-guard || :)"
        kill -STOP $all; kill -KILL $all
    """)
    until("qctl to die", lambda: not san.runs(node, "arbiter"), PATIENCE_S, 1)
    expect(san.is_mounted(node) and san.runs(node, "descendant"), "nothing is left over")


def restart_after_kill(san: Contenders, node: Qemu) -> None:
    node.sh("cp /run/descendant /run/orphan")
    san.contend(node)
    san.until_writes(node)
    expect(not san.runs(node, "orphan"), "a process of the old command is still running")
    expect(san.count(node, "had left mounted"), "the old mount is not reported")


@mounts.row(transport=ISCSI)
def killed(san: Contenders) -> None:
    """The mount of a killed qctl damages nothing when it starts again after a successor's term."""
    first, second = san.begin()
    expect("umount" not in refusal(san, first), "a line that is typed twice advises an unmount")
    san.until_writes(first)
    kill(san, first)
    san.until_writes(second, rows=15)
    san.stop(second)
    restart_after_kill(san, first)
    san.check_file_system(first)


@mounts.row(transport=ISCSI)
def partitions(san: Contenders) -> None:
    """The partitions of a map count as a use only while they are mounted, and one can be served."""
    node, disk = san.nodes[0], san.disk
    entries = [struct.pack("<4xB3xII", 0x83, start, 65536) for start in (2048, 67584)]
    table = "".join(f"\\{byte:03o}" for byte in b"".join(entries).ljust(64, b"\0") + b"\x55\xaa")
    node.sh(f"""
        printf '{table}' | dd of={disk} bs=1 seek=446 conv=fsync
        kpartx -as -p -part {disk}
    """)
    san.format("-part1")
    for device in disk, f"{disk}-part2":
        plan = node.qctl(f"log create {device} --dry-run")
        expect("in use" not in plan, f"{device} counts as used: {plan}")
    node.sh(f"mount -t ext4 {san.device} /mnt")
    find("mounted on /mnt", refusal(san, node))
    node.sh("umount /mnt")
    san.contend(node, "--wait")
    san.until_writes(node)
    kill(san, node)
    restart_after_kill(san, node)


@mounts.row(transport=ISCSI)
def clean_stop(san: Contenders) -> None:
    """A successor that stops leaves the disk reserved against its predecessor's queued writes."""
    first, second = san.begin()
    with first.silenced(*FABRICS):
        san.until_writes(second, rows=15)
        san.until_paths(first, 0)
        # The kernel does not count what multipath has queued, but a writer is blocked.
        find("State:\tD", first.attempt("grep -s ^State /proc/[0-9]*/status").stdout)
        san.stop(second)
    san.until_writes(first)


@mounts.row()
def pause(san: Contenders) -> None:
    """The same writer continues after the array was unreachable, or its NVMe ports changed."""
    owner, is_nvme = san.nodes[0], isinstance(san.transport, Nvme)
    if is_nvme:
        san.format()
        san.contend(owner, PATIENT)
        san.until_writes(owner)
    else:
        san.begin(PATIENT)
    descendant = owner.sh("cat /run/descendant")
    if is_nvme:
        san.set_roles("changing", "changing")
        san.until_event(owner, "FROZEN")
        san.set_roles("active", "active")
        san.until_writes(owner)
    freezes = san.count(owner, "FROZEN")
    with san.array.silenced(*FABRICS):
        time.sleep(0 if is_nvme else PAUSE_S)
        san.until_event(owner, "FROZEN", freezes + 1)
    san.until_writes(owner)
    expect(not san.count(owner, "LOST"), "the owner has lost the disk")
    expect(owner.sh("cat /run/descendant") == descendant, "the writer was restarted")


@mounts.row()
def lost_san(san: Contenders) -> None:
    """A frozen writer never runs after its successor, and its node can take over again later."""
    first, second = san.begin(PATIENT)
    with first.silenced(*FABRICS):
        san.until_writes(second, rows=15)
        replaced = len(san.writers)
    san.until_event(first, " again .* registered ")
    expect(not san.is_mounted(first), "the mount has outlasted the loss")
    san.until_writes(second)
    guarantee(first.name not in san.writers[replaced:], "the frozen command has run")
    second.power_off()
    san.until_writes(first)
    san.check_file_system(first)
    second.boot()
    san.until_connected()
    if not isinstance(san.transport, Nvme):
        # A successor leaves the disk reserved, until the operator does what `disk show` says.
        second.sh(second.says(f"disk show {san.disk} --how-to-free", "qctl disk pr clear.*")[0])
        second.says(f"disk pr status {san.disk}", "reservation none")


@mounts.row(transport=ISCSI, long=True)
def late_path(san: Contenders) -> None:
    """A node that wins the disk on one path registers the other before multipath writes on it."""
    node = san.nodes[0]
    san.format()
    san.contend(node, "--again")
    san.until_writes(node)
    with node.silenced(FABRICS[1]):
        with node.silenced(FABRICS[0]):
            # A new attempt begins meanwhile, and fails on both paths several times.
            time.sleep(40)
        san.until_writes(node, rows=1)
        before = san.count(node, " registered ")
    sessions = "cat /sys/class/iscsi_session/*/state"
    until("both sessions", lambda: node.sh(sessions).count("LOGGED_IN") == 2, PATIENCE_S, 1)
    until("the path's key", lambda: san.count(node, " registered ") > before, REGISTRATION_S, 1)
    san.until_connected()
    san.until_writes(node, rows=15)


def until_waits(standby: Qemu, owner: Qemu) -> None:
    def waits() -> bool:
        return any(standby.number in disk["waiting"] for disk in owner.json("disk held")["disks"])

    until(f"{standby.name} to wait", waits, PATIENCE_S, 1)


@mounts.row(transport=ISCSI)
def hand_overs(san: Contenders) -> None:
    """The mounted disk goes back and forth, each time by a stop mark, and loses no row."""
    owner, standby = san.begin()
    for _ in range(rounds := lab.rounds(2, 10)):
        until_waits(standby, owner)
        owner.qctl(f"disk hand-over {san.disk} --to {standby.number}")
        san.until_writes(standby, rows=1)
        expect(not san.is_mounted(owner), f"{owner.name} has kept its mount")
        owner, standby = standby, owner
    by_mark = sum(san.count(node, "the disk was handed over") for node in san.nodes)
    expect(by_mark >= rounds, f"only {by_mark} takes have followed a stop mark")
    san.stop(standby)
    san.check_file_system(owner)
