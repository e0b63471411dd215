"""A lost node's paths return while multipath still has its writes queued.

Its LAN returns last, so that no owner can tell it to stop, and only the disks can refuse it.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from matrix.checks import expect, guarantee
from matrix.cluster import FABRICS
from matrix.qemu.machine import Qemu
from rows.volumes.data_san import DataSan, layers, volumes, wait, zfs
from rows.volumes.luns import ATTACHED_LUN, RAW_BLOCK


def write_marks(node: Qemu, groups: list[str], word: str, suffix: str = "") -> None:
    node.sh(f"yes {word} | head -c 65536 >/run/mark")
    for name in groups:
        copy = f"/bin/dd if=/run/mark of=/srv/{name}/mark bs=64k conv=notrunc,fsync"
        node.sh(f"{copy} >/dev/null 2>&1 {suffix}")


def check_marks(node: Qemu, groups: list[str]) -> None:
    for name in groups:
        words = node.sh(f"dd if=/srv/{name}/mark bs=64k iflag=direct 2>/dev/null | uniq").split()
        guarantee(words == ["new"], f"{name} has the mark {words[:9]}")


def check_groups(san: DataSan) -> None:
    san.until_writing_on(san.active)
    check_marks(san.active, list(san.stacks))


def count_queued(node: Qemu) -> int:
    return len(node.attempt("/usr/bin/pgrep -f '^/bin/dd .*/dev/mapper/'").stdout.split())


@contextmanager
def queued_writes(san: DataSan) -> Iterator[None]:
    """Cuts the active node off during a write to each file system and to each LUN."""
    luns, groups = san.luns - {ATTACHED_LUN}, list(san.stacks)
    victim, survivor = san.active, san.standby
    write_marks(victim, groups, "first")
    with victim.silenced("lan"):
        with victim.silenced(*FABRICS):
            write_marks(victim, groups, "old", "&")
            for lun in luns:
                copy = f"/bin/dd if=/run/mark of=/dev/mapper/lun{lun} bs=64k seek={RAW_BLOCK}"
                victim.sh(f"{copy} conv=notrunc oflag=direct >/dev/null 2>&1 &")
            san.until_writing_on(survivor)
            write_marks(survivor, groups, "new")
            yield
            expect(count_queued(victim) == len(luns), "the writes are not queued")
        wait("the queued writes to end", lambda: not count_queued(victim))
    read = f"dd bs=64k skip={RAW_BLOCK} count=1 2>/dev/null"
    hit = [lun for lun in luns if "old\nold" in san.array.sh(f"{read} </run/lun{lun} | head -c 8")]
    guarantee(not hit, f"the lost node has written to the LUNs {hit}")


@volumes.row(long=True)
@layers.row()
@zfs.row()
def return_while_running(san: DataSan) -> None:
    """A lost node's queued writes reach no LUN while the groups run on its successor."""
    with queued_writes(san):
        pass
    check_groups(san)


@volumes.row()
@layers.row(long=True)
@zfs.row(long=True)
def return_while_moving(san: DataSan) -> None:
    """Queued writes reach no LUN during a restart, nor when the groups move back to their node."""
    with queued_writes(san):
        starts = san.starts + len(san.stacks)
        san.command("restart")
    wait("the groups to restart", lambda: san.starts >= starts)
    # A group restarts on the other node if the cleanup after its agent's stop is slow.
    for group in san.active.status()["groups"]:
        if group.get("node") != san.active.name:
            san.active.qctl(f"group move {group['name']} $host --wait 3m")
    san.check()
    san.move_groups()
    check_groups(san)


@volumes.row()
@layers.row(long=True)
@zfs.row(long=True)
def return_while_stopped(san: DataSan) -> None:
    """The LUNs of stopped groups stay reserved until the lost node has returned and cleaned up."""
    name = next(iter(san.stacks))
    with queued_writes(san):
        san.stop_groups()
        san.active.says(f"why {name}", f"qctl group release {name} --node {san.standby.name}")
    san.recover(san.standby)
    # No node reaches the attached LUN while its group is stopped.
    wait("free disks", lambda: san.holders().keys() <= {ATTACHED_LUN})
    san.start_groups()
    check_groups(san)


@volumes.row(write=["cached", "direct"])
def return_to_the_quorum_disk(san: DataSan, write: str) -> None:
    """A deposed owner's queued write never reaches the quorum disk, although it contends again.

    Under a direct write, its service is also killed and restarted.
    """

    def is_mounted(node: Qemu) -> bool:
        return "/srv/queued" in node.sh("cat /proc/mounts")

    victim, survivor, groups, is_direct = san.owner(), san.member(), ["queued"], write == "direct"
    san.stop_groups()
    victim.qctl("group create queued --wait 3m --disk quorum:/srv/queued --format ext4")
    write_marks(victim, groups, "first", "; sync -f /srv/queued")
    with victim.silenced("lan"):
        with victim.silenced(*FABRICS):
            write_marks(victim, groups, "old", "oflag=direct &" if is_direct else "&")
            if is_direct:
                victim.sh(f"kill -9 {victim.service()}")
            wait("the failover", lambda: is_mounted(survivor))
            write_marks(survivor, groups, "new")
            san.until_paths(victim, 0)
            expect(is_mounted(victim), "the write is not queued")
            if is_direct:
                victim.start_service()
        san.until_connected()
        check_marks(survivor, groups)
        wait("the old mount to go", lambda: not is_mounted(victim))
    wait("a rejoin", lambda: victim.status().get("role") == "member")
    san.clear(victim)
    survivor.qctl(f"group move queued {victim.name} --wait 3m")
    check_marks(victim, groups)
    table = victim.sh(f"dmsetup table {san.transport.disk}")
    expect("queue_if_no_path" in table, f"queueing is off: {table}")
    victim.qctl("group delete queued --yes --wait 3m")
    san.start_groups()
