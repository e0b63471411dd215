"""The data LUNs of the array, and the programs that the nodes need for them."""

import re
import shutil
from collections.abc import Iterable
from itertools import product
from pathlib import Path

import debian
import guests
from guests import PORTALS, Host
from transports import Iscsi

PACKAGES = """lvm2 libdevmapper-event1.02.1 libedit2 mdadm cryptsetup-bin libcryptsetup12
    libargon2-1 libjson-c5 libpopt0 e2fsprogs libext2fs2 resource-agents btrfs-progs liblzo2-2
    zfsutils-linux libzfs4linux libnvpair3linux libuutil3linux libcurl4 kpartx""".split()
HOST_PROGRAMS = ["sbin/blkid", "usr/bin/pgrep", "bin/bash"]
PROGRAMS = """sbin/lvm sbin/mdadm sbin/cryptsetup sbin/mke2fs sbin/resize2fs sbin/mkfs.btrfs
    bin/btrfs sbin/zpool sbin/zfs""".split()
LUN_BYTES = 80 << 20
# This LUN has a target of its own and one path. Only its group logs in.
ATTACHED_LUN = 17
ATTACHED_TARGET = "iqn.2026-01.test:attached"
ATTACHED_DEVICE = f"/dev/disk/by-path/ip-{PORTALS[1]}:3260-iscsi-{ATTACHED_TARGET}-lun-0"
LUKS_UUID = "00000001-0002-4003-8004-000000000005"
TARGETS = "/sys/kernel/config/target/iscsi"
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
LVM_CONF = """global { system_id_source = "uname" }
activation { monitoring = 0 }
devices { filter = ["a|/dev/mapper/lun|", "r|.*|"] }
"""


def programs() -> Path:
    """Returns a directory with the files of the guests."""
    directory, packages = debian.CACHE / "volumes", guests.PACKAGES + PACKAGES
    stamp = directory / "unpacked"
    if not stamp.exists() or stamp.read_text().split() != packages:
        debian.Suite("bookworm", directory).unpack(packages)
        for name in HOST_PROGRAMS:
            shutil.copy(f"/{name}", directory / "files" / name)
        stamp.write_text(" ".join(packages))
    guests.PROGRAMS.extend(PROGRAMS + HOST_PROGRAMS)
    return directory / "files"


def unit(lun: int) -> str:
    return f"/sys/kernel/config/target/core/fileio_0/lun{lun}"


def serial(lun: int) -> str:
    return f"da{lun:02}".ljust(25, "0")


def wwid(lun: int) -> str:
    return f"36001405{serial(lun)}"


def set_mapped(array: Host, nodes: list[Host], luns: Iterable[int], is_mapped: bool) -> None:
    """Shows or hides LUNs. The sessions stay connected."""
    for node, lun, path in product(nodes, luns, PORTALS):
        port = f"{TARGETS}/{Iscsi.TARGET}/tpgt_{path}"
        entry = f"{port}/acls/iqn.2026-01.test:{node.name}/lun_{lun}"
        show = f"mkdir {entry}; ln -s {port}/lun/lun_{lun} {entry}/lun"
        array.sh(show if is_mapped else f"rm {entry}/lun; rmdir {entry}")


class DataLuns(Iscsi):
    """Adds LUNs that appear as /dev/mapper/lunN."""

    array_modules = [*Iscsi.array_modules, "target_core_file"]
    node_modules = [
        *Iscsi.node_modules,
        *"dm_mirror dm_snapshot dm_crypt ecb xts algif_skcipher raid1 btrfs zfs".split(),
    ]

    def __init__(self, luns: list[int], packages: Path) -> None:
        self.luns = luns
        shared = [lun for lun in luns if lun != ATTACHED_LUN]
        aliases = "".join(f"multipath {{\nwwid {wwid(n)}\nalias lun{n}\n}}\n" for n in shared)
        maps = f"blacklist {{\nwwid {wwid(ATTACHED_LUN)}\n}}\nmultipaths {{\n{aliases}}}\n"
        # The built-in settings for LIO take precedence over `defaults`, and queue for a minute.
        maps += "overrides {\nno_path_retry queue\n}\n"
        # Only one process can open the port to the lab.
        boot = f"""
            for lun in {" ".join(map(str, shared))}; do
                until [ -e /dev/mapper/lun$lun ]; do sleep 1; done
            done
            printf 000$host >/etc/hostid
            mkdir /run/resource-agents
            mkfifo /run/writers; cat <>/run/writers >/dev/acknowledged &
        """
        link = ATTACHED_DEVICE.removeprefix("/dev/")
        rules = "lib/udev/rules.d/56-lvm.rules"
        self.files = Iscsi.files | {
            "etc/multipath.conf": Iscsi.files["etc/multipath.conf"] + maps,
            "bin/attach": Iscsi.files["bin/attach"] + boot,
            # The agent iscsi cannot find iscsid with the ps of busybox.
            "etc/iscsi/iscsid.conf": Iscsi.files["etc/iscsi/iscsid.conf"]
            + "iscsid.startup = /bin/true\n",
            "bin/app": guests.APP.replace("/dev/acknowledged", "/run/writers"),
            "bin/writer": WRITER,
            "etc/lvm/lvm.conf": LVM_CONF,
            "etc/luks.key": "the-key-of-the-lab",
            "etc/mdadm/mdadm.conf": "AUTO -all\n",
            "etc/md.conf": "DEVICE /dev/mapper/lun*\n"
            "ARRAY /dev/md0 UUID=00000001:00000002:00000003:00000004\n",
            "lib/udev/rules.d/61-luks.rules": 'ENV{DM_NAME}=="lun6", '
            f'SYMLINK+="disk/by-uuid/{LUKS_UUID}"\n',
            rules: (packages / rules).read_text(),
            "lib/udev/rules.d/61-attached.rules": f'ENV{{ID_SERIAL}}=="{wwid(ATTACHED_LUN)}", '
            f'SYMLINK+="{link}"\n',
        }

    def live_paths(self, node: Host) -> int:
        maps = node.sh("dmsetup status --target multipath").splitlines()
        return min(len(re.findall(r"\d+:\d+ A ", line)) for line in maps)

    def export(self, array: Host, nodes: list[Host]) -> None:
        super().export(array, nodes)
        array.sh(f"""
            mkdir -p {TARGETS}/{ATTACHED_TARGET}/tpgt_1/np/{PORTALS[1]}:3260
            cd {TARGETS}/{ATTACHED_TARGET}/tpgt_1
            mkdir {" ".join(f"acls/iqn.2026-01.test:{node.name}" for node in nodes)}
            echo 0 >attrib/authentication
            echo 1 >enable
        """)
        for lun in self.luns:
            array.sh(f"""
                mkdir -p {unit(lun)}
                cd {unit(lun)}
                truncate -s {LUN_BYTES} /run/lun{lun}
                echo fd_dev_name=/run/lun{lun},fd_dev_size={LUN_BYTES} >control
                echo {serial(lun)} >wwn/vpd_unit_serial
                echo 1 >enable
            """)
            target, number = (ATTACHED_TARGET, 0) if lun == ATTACHED_LUN else (self.TARGET, lun)
            array.sh(f"""
                for port in {TARGETS}/{target}/tpgt_*; do cd $port
                    lun=lun_{number}
                    mkdir lun/$lun
                    ln -s {unit(lun)} lun/$lun/unit
                    for acl in acls/*; do mkdir $acl/$lun; ln -s $PWD/lun/$lun $acl/$lun/lun; done
                done
            """)
