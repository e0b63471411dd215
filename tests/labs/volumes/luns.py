"""The data LUNs of the array, and the programs that the nodes need for them."""

import shutil
from pathlib import Path

import debian
import guests
from guests import PORTALS, Host
from transports import Iscsi

PACKAGES = """lvm2 libdevmapper-event1.02.1 libedit2 mdadm cryptsetup-bin libcryptsetup12
    libargon2-1 libjson-c5 libpopt0 e2fsprogs libext2fs2 resource-agents""".split()
HOST_PROGRAMS = ["sbin/blkid", "usr/bin/pgrep"]
PROGRAMS = "sbin/lvm sbin/mdadm sbin/cryptsetup sbin/mke2fs sbin/resize2fs".split()
# Overwrites one file in place, which spans all stripes. A start reports what it finds there.
WRITER = """#!/bin/sh -e
cd /srv/$QCTL_GROUP
exec >>/run/writers
number=$(sort -un count | head -n 1)
echo found $QCTL_GROUP $QCTL_NODE ${number:=0}
while number=$((number + 1)); do
    printf '%4095d\\n' $number $number | dd of=count bs=8k conv=notrunc,fsync 2>/dev/null
    echo synced $QCTL_GROUP $QCTL_NODE $number
    sleep 3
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


class DataLuns(Iscsi):
    """Adds LUNs that appear as /dev/mapper/lunN."""

    array_modules = [*Iscsi.array_modules, "target_core_file"]
    node_modules = Iscsi.node_modules + "dm_mirror dm_crypt ecb xts algif_skcipher raid1".split()

    def __init__(self, luns: list[int], packages: Path) -> None:
        self.luns = luns
        aliases = "".join(f"multipath {{\nwwid 36001405{serial(n)}\nalias lun{n}\n}}\n" for n in luns)
        waits = "".join(f"until [ -e /dev/mapper/lun{n} ]; do sleep 1; done\n" for n in luns)
        # Only one process can open the port to the lab.
        relay = "mkfifo /run/writers; cat <>/run/writers >/dev/acknowledged &\n"
        rules = "lib/udev/rules.d/56-lvm.rules"
        self.files = Iscsi.files | {
            "etc/multipath.conf": f"{Iscsi.files['etc/multipath.conf']}multipaths {{\n{aliases}}}\n",
            "bin/attach": Iscsi.files["bin/attach"] + waits + relay,
            "bin/app": guests.APP.replace("/dev/acknowledged", "/run/writers"),
            "bin/writer": WRITER,
            "etc/lvm/lvm.conf": LVM_CONF,
            "etc/luks.key": "the key of the lab",
            "etc/md.conf": "DEVICE /dev/mapper/lun*\nAUTO -all\n"
            "ARRAY /dev/md0 UUID=00000001:00000002:00000003:00000004\n",
            rules: (packages / rules).read_text(),
        }

    def export(self, array: Host, nodes: list[Host]) -> None:
        super().export(array, nodes)
        for lun in self.luns:
            array.sh(f"""
                mkdir -p {unit(lun)}
                cd {unit(lun)}
                truncate -s 32M /run/lun{lun}
                echo fd_dev_name=/run/lun{lun},fd_dev_size={32 << 20} >control
                echo {serial(lun)} >wwn/vpd_unit_serial
                echo 1 >enable
            """)
            for path in PORTALS:
                array.sh(f"""
                    cd /sys/kernel/config/target/iscsi/{self.TARGET}/tpgt_{path}
                    lun=lun_{lun}
                    mkdir lun/$lun
                    ln -s {unit(lun)} lun/$lun/unit
                    for acl in acls/*; do mkdir $acl/$lun; ln -s $PWD/lun/$lun $acl/$lun/lun; done
                """)
