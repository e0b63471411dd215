"""The data LUNs of the array, and the programs that the nodes need for them."""

from collections.abc import Iterable, Sequence
from itertools import product

from matrix.qemu import parts
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import LUN_BYTES, NOTHING, PORTALS, Iscsi, wwid

# LIO's folder for each port.
PORTS = {path: f"{Iscsi.TARGETS}/{Iscsi.TARGET}/tpgt_{path}" for path in PORTALS}
# The block of 64 KiB on each LUN that no stack uses, and that the lab writes to.
RAW_BLOCK = (LUN_BYTES >> 16) - 16
# This LUN has a target of its own and one path. Only its group logs in.
ATTACHED_LUN = 17
ATTACHED_TARGET = "iqn.2026-01.test:attached"
ATTACHED_LINK = f"disk/by-path/ip-{PORTALS[1]}:3260-iscsi-{ATTACHED_TARGET}-lun-0"
# Overwrites one file in place, which spans all stripes. A start reports what it finds there.
WRITER = """#!/bin/sh -e
grep -q " /srv/$QCTL_GROUP " /proc/mounts
cd /srv/$QCTL_GROUP
exec >>/run/writers
number=$(sort -un count | head -n 1)
echo found $QCTL_GROUP $QCTL_NODE ${number:=0}
while number=$((number + 1)); do
    printf '%4095d\\n' $number $number | dd of=count bs=8k conv=notrunc,fsync 2>/dev/null
    echo synced $QCTL_GROUP $QCTL_NODE $number
    sleep 5
done
"""
NODE = parts.EXT4 + parts.LVM + Image(
    packages="kpartx",
    host_files="/sbin/blkid /usr/bin/pgrep",
    host_packages="procps",
    modules="dm_snapshot",
    files={"bin/writer": WRITER},
)


def set_mapped(array: Qemu, nodes: list[Qemu], luns: Iterable[int], is_mapped: bool) -> None:
    """Shows or hides LUNs. The sessions stay connected."""
    for node, lun, port in product(nodes, luns, PORTS.values()):
        entry = f"{port}/acls/iqn.2026-01.test:{node.name}/lun_{lun}"
        show = f"mkdir {entry}; ln -s {port}/lun/lun_{lun} {entry}/lun"
        array.sh(show if is_mapped else f"rm {entry}/lun; rmdir {entry}")


class DataLuns(Iscsi):
    """The LUNs appear as /dev/mapper/lunN, except for the attached one."""

    def __init__(self, luns: Sequence[int], node: Image = NOTHING, array: Image = NOTHING) -> None:
        super().__init__([lun for lun in luns if lun != ATTACHED_LUN], NODE + node, array)
        self.has_attached = ATTACHED_LUN in luns
        if self.has_attached:
            files, own = self.node.files, wwid(ATTACHED_LUN)
            files["etc/multipath.conf"] += f"blacklist {{\nwwid {own}\n}}\n"
            # The agent iscsi cannot find iscsid with the ps of busybox.
            files["etc/iscsi/iscsid.conf"] += "iscsid.startup = /bin/true\n"
            rule = f'ENV{{ID_SERIAL}}=="{own}", SYMLINK+="{ATTACHED_LINK}"\n'
            files["lib/udev/rules.d/61-attached.rules"] = rule

    def export(self, array: Qemu, nodes: Sequence[Qemu]) -> None:
        super().export(array, nodes)
        if self.has_attached:
            array.sh(f"""
                mkdir -p {self.TARGETS}/{ATTACHED_TARGET}/tpgt_1/np/{PORTALS[1]}:3260
                cd {self.TARGETS}/{ATTACHED_TARGET}/tpgt_1
                mkdir {" ".join(f"acls/iqn.2026-01.test:{node.name}" for node in nodes)}
                echo 0 >attrib/authentication
                echo 1 >enable
            """)
            self.add_lun(array, ATTACHED_LUN, ATTACHED_TARGET, 0)
