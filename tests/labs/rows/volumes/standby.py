"""A standby's names lead elsewhere, or its start would fail. The LUNs 2 and 5 are spare."""

from matrix.checks import expect, find, guarantee
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import LUN_BYTES, unit
from rows.volumes.data_san import DataSan, volumes, wait

RESCAN = "for scan in /sys/class/scsi_host/*/scan; do echo - - - >$scan; done"
# A rehearsal may have the map open.
DELETE_MAP = "until multipathd del map lun4 | grep ok; do sleep 1; done"
PATHS = "$(ls /sys/block/dm-$(dmsetup info -c --noheadings -o minor lun4)/slaves)"
REMOVE_LUN = f"""paths={PATHS}; {DELETE_MAP}
    for path in $paths; do echo 1 >/sys/block/$path/device/delete; done"""


def finding(san: DataSan, group: str, pattern: str) -> str:
    """Returns the problem of the standby. Starting a running group only checks it afresh."""
    san.active.api.request(f"/groups/{group}/start", {})
    return san.until_problem(san.active, f"^{san.standby.name} .* start {group}.*{pattern}")


def cure(san: DataSan, group: str, pattern: str) -> None:
    """Runs the command that the standby's problem names."""
    san.standby.sh(find(r"run `(.*?)`", finding(san, group, pattern))[1])
    san.until_healthy()


def swap_names(node: Qemu) -> None:
    """multipathd renames the maps. After a `dmsetup rename` it can mix up their paths."""
    for old, new in ("lun1", "old"), ("lun2", "lun1"), ("old", "lun2"):
        node.sh(f"""
            sed -i 's/^alias {old}$/alias {new}/' /etc/multipath.conf
            multipathd reconfigure
            until [ -e /dev/mapper/{new} ] && [ ! -e /dev/mapper/{old} ]; do sleep 1; done
            udevadm settle
        """)


@volumes.row()
def wrong_name(san: DataSan) -> None:
    """A group is not sent to a standby that has given the name of its LUN to another one."""
    swap_names(san.standby)
    finding(san, "plain", "leads to the disk .* instead of ")
    moved = san.active.api.request("/groups/plain/move", {"to": san.standby.name})
    guarantee(not moved and san.is_reserved(), "plain was sent to another LUN")
    swap_names(san.standby)


@volumes.row()
def snapshot(san: DataSan) -> None:
    """A copy of a physical volume does not replace it, and is ignored next to it."""
    node, copy = san.standby, "dd of=/dev/mapper/lun2 bs=1M count=2 oflag=direct"
    node.sh(f"{copy} if=/dev/mapper/lun4 iflag=direct; {REMOVE_LUN}")
    finding(san, "lvm", "leads to the disk .* instead of ")
    node.sh(RESCAN)
    san.until_healthy()
    san.move_groups()
    san.standby.sh(f"{copy} if=/dev/zero")


@volumes.row(long=True)
def unready_standby(san: DataSan) -> None:
    """Each fault of a standby's LVM and multipath is reported, with a command that cures it."""
    standby, conf = san.standby, "/etc/lvm/lvm.conf"
    standby.sh(f"sed -i s/uname/none/ {conf}")
    finding(san, "lvm", "system_id_source")
    standby.sh(f"""
        mkdir -p /etc/lvm/devices; touch /etc/lvm/devices/system.devices
        sed -i 's/none/uname/; s/devices {{/& use_devicesfile = 1/' {conf}
        lvm lvmdevices --adddev /dev/mapper/lun3
    """)
    cure(san, "lvm", "devices file")
    standby.sh(f"sed -i 's/ use_devicesfile = 1//' {conf}; rm -r /etc/lvm/devices; {DELETE_MAP}")
    cure(san, "lvm", "no multipath map")
    san.move_groups()


@volumes.row(long=True)
def grown_lun(san: DataSan) -> None:
    """A standby that has not rescanned a grown LUN is reported, with a command that cures it."""
    size = LUN_BYTES + (16 << 20)
    san.array.sh(f"truncate -s {size} /run/lun4; echo fd_dev_size={size} >{unit(4)}/control")
    san.active.sh(f"""
        for path in {PATHS}; do
            cd /sys/block/$path
            while [ $(cat size) = {LUN_BYTES >> 9} ]; do echo 1 >device/rescan || :; sleep 1; done
        done
        multipathd resize map lun4
    """)
    cure(san, "lvm", "has grown")
    san.move_groups()


@volumes.row(long=True)
def late_lun(san: DataSan) -> None:
    """A group waits for a late LUN without using up tries, and reserves one that it never saw."""
    node = san.active
    san.stop_groups()
    wait("free disks", lambda: not san.holders())
    node.sh("vgextend vg /dev/mapper/lun5")
    for one in san.nodes:
        one.sh(REMOVE_LUN)
    san.start_groups()
    san.until_problem(node, "no node reaches")
    node.sh(RESCAN)
    san.luns.add(5)
    san.until_writing_on(node)
    san.standby.sh(RESCAN)
    settings = node.qctl("config list groups/lvm")
    expect("failures" not in settings and "retries" not in settings, f"used up tries: {settings}")
    node.sh("vgreduce vg /dev/mapper/lun5; pvremove /dev/mapper/lun5")
    san.luns.remove(5)
    wait("the removed LUN to be released", san.is_reserved)


@volumes.row(long=True)
def quorum_partition(san: DataSan) -> None:
    """A group on the quorum disk reaches a node that has not mapped its partitions."""
    owner, member = san.owner(), san.member()
    member.sh(f"kpartx -d {san.transport.disk}")
    owner.sh(f"""
        qctl group create files --wait 3m --disk quorum:/mnt/files --format ext4
        echo kept >/mnt/files/mark
        qctl group move files {member.name} --wait 3m
    """)
    member.sh("grep kept /mnt/files/mark; qctl group delete files --yes --wait 3m")
