"""Scenarios in which a standby's names lead elsewhere, or its start would fail.

They need the stacks `plain` and `lvm`, and their spare LUNs 2 and 5.
"""

import re
from collections.abc import Callable

from data_san import PATIENCE_S, DataSan
from guests import Host
from lab import expect, say, until
from luns import LUN_BYTES

STACKS = {"plain", "lvm"}
WIPE = "dd if=/dev/zero of=/dev/mapper/lun{} bs=1M count=2 oflag=direct"


def finding(san: DataSan, group: str, pattern: str) -> str:
    """Returns the problem of the standby. Starting a running group only checks it afresh."""
    san.active.client.request(f"/groups/{group}/start", {})
    pattern = f"^{san.standby.name} .* start {group}.*{pattern}"
    return san.until_problem(san.active, pattern)


def cure(san: DataSan, group: str, pattern: str) -> None:
    """Runs the command that the standby's problem names."""
    san.standby.sh(re.findall(r"run `(.*?)`", finding(san, group, pattern))[0])


def move(san: DataSan) -> None:
    until("a healthy cluster", lambda: not san.problems(), PATIENCE_S, 3)
    san.command("move", to=san.standby.name)
    san.until_writing_on(san.standby)


def paths(node: Host, lun: int) -> list[str]:
    number = f"$(dmsetup info -c --noheadings -o minor lun{lun})"
    return node.sh(f"ls /sys/block/dm-{number}/slaves").split()


def remove_lun(node: Host, lun: int) -> None:
    names = paths(node, lun)
    # A rehearsal may have the map open.
    node.sh(f"until multipathd del map lun{lun} | grep ok; do sleep 1; done")
    node.sh("\n".join(f"echo 1 >/sys/block/{name}/device/delete" for name in names))


def rescan(node: Host) -> None:
    node.sh("for scan in /sys/class/scsi_host/*/scan; do echo - - - >$scan; done")


def swap_names(node: Host) -> None:
    """multipathd renames the maps. After a `dmsetup rename` it can mix up their paths."""
    for old, new in ("lun1", "old"), ("lun2", "lun1"), ("old", "lun2"):
        node.sh(f"""
            sed -i 's/^alias {old}$/alias {new}/' /etc/multipath.conf
            multipathd reconfigure
            until [ -e /dev/mapper/{new} ] && [ ! -e /dev/mapper/{old} ]; do sleep 1; done
            udevadm settle
        """)


def wrong_name(san: DataSan) -> None:
    """The standby has given the name of the group's LUN to a blank one."""
    swap_names(san.standby)
    finding(san, "plain", "leads to the disk .* instead of ")
    moved = san.active.client.request("/groups/plain/move", {"to": san.standby.name})
    expect(not moved and san.is_reserved(), "SAFETY VIOLATION: plain was sent to another LUN")
    swap_names(san.standby)


def snapshot(san: DataSan) -> None:
    """A copy of a physical volume does not replace it, and is ignored next to it."""
    copy = "dd if=/dev/mapper/lun4 of=/dev/mapper/lun2 bs=1M count=2 iflag=direct oflag=direct"
    san.standby.sh(copy)
    remove_lun(san.standby, 4)
    finding(san, "lvm", "leads to the disk .* instead of ")
    rescan(san.standby)
    move(san)
    san.standby.sh(WIPE.format(2))


def unready_standby(san: DataSan) -> None:
    """Each fault is reported, and the commands in the reports let the groups move."""
    standby, conf = san.standby, "/etc/lvm/lvm.conf"
    standby.sh(f"sed -i s/uname/none/ {conf}")
    finding(san, "lvm", "system_id_source")
    standby.sh(f"""
        mkdir -p /etc/lvm/devices; touch /etc/lvm/devices/system.devices
        sed -i 's/none/uname/; s/devices {{/& use_devicesfile = 1/' {conf}
        lvm lvmdevices --adddev /dev/mapper/lun3
    """)
    cure(san, "lvm", "devices file")
    until("a healthy cluster", lambda: not san.problems(), PATIENCE_S, 3)
    standby.sh(f"sed -i 's/ use_devicesfile = 1//' {conf}; rm -r /etc/lvm/devices")
    standby.sh("until multipathd del map lun4 | grep ok; do sleep 1; done")
    cure(san, "lvm", "no multipath map")
    move(san)


def grown_lun(san: DataSan) -> None:
    """Only the active node has rescanned a LUN that has grown."""
    if not san.is_lio:
        say("  skipped: our target cannot grow a LUN that has registrations")
        return
    san.resize(4, LUN_BYTES + (16 << 20))
    for name in paths(san.active, 4):
        san.active.sh(f"""
            cd /sys/block/{name}
            while [ $(cat size) = {LUN_BYTES >> 9} ]; do echo 1 >device/rescan || :; sleep 1; done
        """)
    san.active.sh("multipathd resize map lun4")
    cure(san, "lvm", "has grown")
    move(san)


def late_lun(san: DataSan) -> None:
    """A volume group has grown without a record of it, and one of its LUNs comes late."""
    node = san.active
    san.stop_groups()
    until("free disks", lambda: not san.holders(), PATIENCE_S, 3)
    node.sh("vgextend vg /dev/mapper/lun5")
    for one in san.nodes:
        remove_lun(one, 4)
    san.prefer(node)
    san.command("start")
    san.until_problem(node, "no node reaches")
    say("  " + node.run("qctl why lvm", check=False))
    rescan(node)
    san.luns.add(5)
    san.until_writing_on(node)
    rescan(san.standby)
    failures = node.run("qctl config list groups/lvm | grep -E 'failures|retries'", check=False)
    expect(not failures, f"the wait has used up tries: {failures}")
    node.sh("vgreduce vg /dev/mapper/lun5; pvremove /dev/mapper/lun5")
    san.luns.remove(5)
    until("the removed LUN to be released", san.is_reserved, PATIENCE_S, 3)


def quorum_partition(san: DataSan) -> None:
    """A group on the quorum disk reaches a node that has not mapped its partitions."""
    owner, member = san.owner(), san.member()
    member.sh(f"kpartx -d {san.transport.disk}")
    owner.sh("""
        qctl group create files --wait 3m --disk quorum:/mnt/files --format ext4
        echo kept >/mnt/files/mark
    """)
    owner.sh(f"qctl group move files {member.name} --wait 3m")
    member.sh("grep kept /mnt/files/mark; qctl group delete files --yes --wait 3m")


SCENARIOS: dict[str, Callable[[DataSan], None]] = {
    "wrong-name": wrong_name,
    "snapshot": snapshot,
    "unready-standby": unready_standby,
    "grown-lun": grown_lun,
    "late-lun": late_lun,
    "quorum-partition": quorum_partition,
}
