"""The scenarios of mount-lab."""

import struct
import time
from collections.abc import Callable

from contenders import PATIENCE_S, Contenders
from guests import Host
from lab import expect, say, until

# Four defend intervals of the profile `classic`.
REGISTRATION_S = 12


def begin(lab: Contenders, disk: str) -> tuple[Host, Host]:
    """Returns an owner that writes, and a standby."""
    owner, standby = lab.nodes
    lab.use(disk, disk)
    lab.start(owner)
    lab.until_writes(owner)
    lab.start(standby)
    until("a standby", lambda: " waiting " in lab.timeline(standby), PATIENCE_S, 2)
    expect("failed to flush" not in lab.timeline(standby), "a standby reports lost writes")
    return owner, standby


def has_queued_writes(node: Host) -> bool:
    """Looks for a blocked writer, because the kernel does not count what multipath has queued."""
    return "State:\tD" in node.sh("cat /proc/[0-9]*/status 2>/dev/null | grep ^State")


def clean_stop(lab: Contenders) -> None:
    """The owner loses its SAN, and its successor is stopped before the queued writes arrive."""
    first, second = begin(lab, "/dev/mapper/lun1")
    lab.set_cables(first, False)
    lab.until_writes(second, rows=15)
    until("failed paths", lambda: not lab.transport.live_paths(first), PATIENCE_S, 2)
    expect(has_queued_writes(first), "no write is queued")
    lab.stop(second)
    lab.set_cables(first, True)
    lab.until_writes(first)
    lab.stop(first)
    lab.until_connected()


def restart_after_kill(lab: Contenders, node: Host) -> None:
    node.sh("cp /run/descendant /run/orphan")
    lab.start(node)
    lab.until_writes(node)
    expect(not lab.runs(node, "orphan"), "a process of the old command is still running")
    expect("had left mounted" in lab.timeline(node), "the old mount is not reported")


def killed(lab: Contenders) -> None:
    """qctl is killed, and starts again after its successor has written and was stopped."""
    first, second = begin(lab, "/dev/mapper/lun2")
    output = first.run(f"{lab.line(first, '')}; echo status $?")
    expect("status 107" in output and "umount" not in output, f"the same line prints: {output}")
    lab.until_writes(first)
    say("  a line that is typed twice leaves the owner alone")
    lab.kill(first)
    lab.until_writes(second, rows=15)
    lab.stop(second)
    restart_after_kill(lab, first)
    lab.stop(first)
    first.sh(f"/sbin/e2fsck -fn {lab.device}")


def partition(lab: Contenders) -> None:
    """The disk is a multipath map with two partitions, which kpartx has mapped."""
    node, disk = lab.nodes[0], "/dev/mapper/lun3"
    entries = [struct.pack("<4xB3xII", 0x83, start, 65536) for start in (2048, 67584)]
    table = "".join(f"\\{byte:03o}" for byte in b"".join(entries).ljust(64, b"\0") + b"\x55\xaa")
    node.sh(f"""
        printf '{table}' | dd of={disk} bs=1 seek=446 conv=fsync
        kpartx -as -p -part {disk}
    """)
    lab.use(disk, f"{disk}-part1")
    for device in disk, f"{disk}-part2":
        plan = node.sh(f"qctl log create {device} --dry-run")
        expect("in use" not in plan, f"{device} counts as used: {plan}")

    node.sh(f"mkdir -p /mnt; mount -t ext4 {lab.device} /mnt")
    output = node.run(f"{lab.line(node, '')}; echo status $?")
    expect("status 107" in output and "mounted on /mnt" in output, f"overlooked a mount: {output}")
    node.sh("umount /mnt")
    say("  the partitions are a use only while they are mounted")

    lab.start(node, "--wait")
    lab.until_writes(node)
    lab.kill(node)
    restart_after_kill(lab, node)
    lab.stop(node)


def hand_overs(lab: Contenders) -> None:
    """The mounted disk goes back and forth, each time by a stop mark."""
    owner, standby = begin(lab, "/dev/mapper/lun4")
    for done in range(1, lab.hand_overs + 1):
        successor = lab.nodes.index(standby) + 1
        lab.until_waits(owner, successor)
        owner.sh(f"qctl disk hand-over {lab.disk} --to {successor}")
        lab.until_writes(standby, rows=1)
        expect(not lab.is_mounted(owner), f"{owner.name} has kept its mount")
        owner, standby = standby, owner
        if done % 10 == 0:
            say(f"  {done} hand-overs")
    by_mark = sum(lab.timeline(node).count("the disk was handed over") for node in lab.nodes)
    expect(by_mark >= lab.hand_overs, f"only {by_mark} takes have followed a stop mark")
    lab.stop(standby)
    lab.stop(owner)
    owner.sh(f"/sbin/e2fsck -fn {lab.device}")


def late_path(lab: Contenders) -> None:
    """A node wins the disk on one path. The other needs the key before multipath writes on it."""
    node, disk = lab.nodes[0], "/dev/mapper/lun5"
    lab.use(disk, disk)
    lab.start(node, "--again")
    lab.until_writes(node)
    lab.set_cables(node, False)
    # A new attempt begins meanwhile, and fails on both paths several times.
    time.sleep(40)
    node.plug(1)
    lab.until_writes(node, rows=1)
    before = lab.timeline(node).count(" registered ")
    node.plug(2)
    sessions = "cat /sys/class/iscsi_session/*/state"
    until("both sessions", lambda: node.sh(sessions).count("LOGGED_IN") == 2, PATIENCE_S, 1)

    def is_registered() -> bool:
        return lab.timeline(node).count(" registered ") > before

    until("the key on the returning path", is_registered, REGISTRATION_S, 1)
    lab.until_connected()
    lab.until_writes(node, rows=15)
    lab.stop(node)


SCENARIOS: dict[str, Callable[[Contenders], None]] = {
    "partition": partition,
    "killed": killed,
    "clean-stop": clean_stop,
    "late-path": late_path,
    "hand-overs": hand_overs,
}
