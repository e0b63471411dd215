"""How an emulated array exports disks on two ports, and how a node attaches them."""

import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Literal

from matrix import network
from matrix.cluster import OUTSIDER_NUMBER
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu

Role = Literal["active", "standby", "changing"]
# By the number of the path, which is that of its fabric.
PORTALS = {path: network.address(f"fabric{path}", OUTSIDER_NUMBER) for path in (1, 2)}
LUN_BYTES = 80 << 20
NOTHING = Image()
# A boot runs `connect PORTAL` for each word of /etc/portals.
CONNECT = Image(
    files={"etc/portals": " ".join(PORTALS.values())},
    on_boot="for portal in $(cat /etc/portals); do connect $portal; done",
)
CONFIGFS = Image(on_boot="mount -t configfs none /sys/kernel/config")


def awaiting(*devices: str) -> Image:
    return Image(on_boot="\n".join(f"until [ -e {one} ]; do sleep 1; done" for one in devices))


class Transport(ABC):
    node: Image
    array: Image
    # The quorum disk, as the nodes see it.
    disk: str
    create_options = ""
    # Whether an owner that loses one path may leave the disk to another node.
    may_give_way = False

    def download(self) -> None:
        self.node.download()
        self.array.download()

    @abstractmethod
    def export(self, array: Qemu, nodes: Sequence[Qemu]) -> None:
        """Exports the array's /dev/vdb on both ports, which are active."""

    @abstractmethod
    def set_role(self, array: Qemu, path: int, role: Role) -> None:
        """Sets the ALUA or ANA state of a port."""

    @abstractmethod
    def device(self, node: Qemu, path: int) -> str:
        """Returns the kernel's name for a path to the quorum disk."""

    @abstractmethod
    def live_paths(self, node: Qemu) -> int:
        """Returns the number of paths that are connected, according to the operating system."""


def unit(lun: int) -> str:
    """Returns LIO's folder for a LUN. The quorum disk has the number 0."""
    return "/sys/kernel/config/target/core/" + (f"fileio_0/lun{lun}" if lun else "iblock_0/quorum")


def serial(lun: int) -> str:
    return (f"da{lun:02}" if lun else "5a0001").ljust(25, "0")


def wwid(lun: int) -> str:
    return f"36001405{serial(lun)}"


class Iscsi(Transport):
    """LIO with implicit ALUA, and open-iscsi and multipathd with their default timeouts."""

    TARGETS = "/sys/kernel/config/target/iscsi"
    TARGET = "iqn.2026-01.test:array"
    LIO = Image(
        modules="target_core_iblock target_core_file iscsi_target_mod",
        on_boot="mkdir -p /var/target/pr",
    )
    INITIATOR = Image(
        packages="open-iscsi multipath-tools dmsetup udev",
        kept="lib/udev/rules.d/55-dm.rules lib/udev/rules.d/95-dm-notify.rules",
        modules="""crct10dif_generic crc64_rocksoft_generic scsi_dh_alua sd_mod sg iscsi_tcp
            dm_service_time""",
        files={
            "etc/iscsi/iscsid.conf": "node.conn[0].timeo.noop_out_interval = 5\n"
            "node.conn[0].timeo.noop_out_timeout = 5\n",
            "lib/udev/rules.d/60-wwid.rules": 'ACTION!="remove", KERNEL=="sd*", '
            'IMPORT{program}="scsi_id --export --whitelisted -d $devnode"\n',
            "bin/connect": f"""#!/bin/sh -e
                iscsiadm -m node -T {TARGET} -p $1 -o new
                iscsiadm -m node -T {TARGET} -p $1 --login
            """,
        },
        on_boot="""
            echo InitiatorName=iqn.2026-01.test:$host >/etc/iscsi/initiatorname.iscsi
            # A loss of power soon after a boot leaves empty records, which iscsiadm cannot replace.
            rm -rf /etc/iscsi/nodes/*
            /lib/systemd/systemd-udevd --daemon
            multipathd -d >>/var/log/multipathd 2>&1 &
            iscsid
        """,
    )

    def __init__(
        self,
        luns: Sequence[int] = (),
        node: Image = NOTHING,
        array: Image = NOTHING,
        aliases: dict[int, str] | None = None,
    ) -> None:
        """Further LUNs appear as /dev/mapper/lunN. `node` and `array` are added to the images."""
        names = {lun: f"lun{lun}" for lun in luns} | (aliases or {})
        self.luns, self.disk = luns, f"/dev/mapper/{names.get(0, 'mpatha')}"
        devices = self.disk, *(f"/dev/mapper/{names[lun]}" for lun in luns)
        settings = Image(files={"etc/multipath.conf": multipath(names)})
        self.node = self.INITIATOR + settings + CONNECT + awaiting(*devices) + node
        self.array = self.LIO + CONFIGFS + array

    def export(self, array: Qemu, nodes: Sequence[Qemu]) -> None:
        for path, portal in PORTALS.items():
            array.sh(f"""
                mkdir -p {self.TARGETS}/{self.TARGET}/tpgt_{path}/np/{portal}:3260
                cd {self.TARGETS}/{self.TARGET}/tpgt_{path}
                mkdir {" ".join(f"acls/iqn.2026-01.test:{node.name}" for node in nodes)}
                echo 0 >attrib/authentication
                echo 1 >enable
            """)
        for lun in 0, *self.luns:
            self.add_lun(array, lun, self.TARGET, lun)
        for path in PORTALS:
            array.sh(f"""
                mkdir {unit(0)}/alua/port{path}; cd {unit(0)}/alua/port{path}
                echo {path} >tg_pt_gp_id
                echo 1 >alua_access_type
                echo port{path} >{self.TARGETS}/{self.TARGET}/tpgt_{path}/lun/lun_0/alua_tg_pt_gp
            """)

    def add_lun(self, array: Qemu, lun: int, target: str, number: int) -> None:
        """Shows a new LUN under this number on all ports of a target. Its file is /run/lunN."""
        file = f"fd_dev_name=/run/lun{lun},fd_dev_size={LUN_BYTES}"
        array.sh(f"""
            mkdir -p {unit(lun)}; cd {unit(lun)}
            truncate -s {LUN_BYTES} /run/lun{lun}
            echo {file if lun else "udev_path=/dev/vdb"} >control
            echo {serial(lun)} >wwn/vpd_unit_serial
            echo 1 >enable
            for port in {self.TARGETS}/{target}/tpgt_*; do
                cd $port; lun=lun_{number}
                mkdir lun/$lun; ln -s {unit(lun)} lun/$lun/unit
                for acl in acls/*; do mkdir $acl/$lun; ln -s $PWD/lun/$lun $acl/$lun/lun; done
            done
        """)

    def set_role(self, array: Qemu, path: int, role: Role) -> None:
        state = {"active": 0, "standby": 2, "changing": 15}[role]
        array.sh(f"echo {state} >{unit(0)}/alua/port{path}/alua_access_state")

    def device(self, node: Qemu, path: int) -> str:
        return node.sh(f"""
            file=$(grep -lxF {PORTALS[path]} /sys/class/iscsi_connection/*/persistent_address)
            ls ${{file%/*}}/device/../target*/*:0/block
        """).strip()

    def live_paths(self, node: Qemu) -> int:
        maps = node.sh("dmsetup status --target multipath").splitlines()
        return min((len(re.findall(r"\d+:\d+ A ", line)) for line in maps), default=0)


def multipath(aliases: dict[int, str]) -> str:
    """Returns a multipath.conf with these names for LUNs."""
    text = "defaults {\nuser_friendly_names yes\nfind_multipaths greedy\nno_path_retry queue\n}\n"
    if aliases:
        maps = (f"multipath {{\nwwid {wwid(n)}\nalias {name}\n}}\n" for n, name in aliases.items())
        # The built-in settings for LIO take precedence over `defaults`, and queue for a minute.
        text += f"multipaths {{\n{''.join(maps)}}}\noverrides {{\nno_path_retry queue\n}}\n"
    return text


class Nvme(Transport):
    """Linux's NVMe target over TCP with ANA, and native multipath."""

    NQN = "nqn.2026-01.test:array"
    NVMET = "/sys/kernel/config/nvmet"
    # The target has reservations from Linux 6.13 on, and cannot keep them across a loss of power.
    SUITE = "trixie-backports"
    LOGIN = f"""#!/bin/sh
        id=$(printf %08x-0000-4000-8000-%012x $number $number)
        to=transport=tcp,traddr=$1,trsvcid=4420,nqn={NQN},reconnect_delay=2
        echo $to,hostnqn=nqn.2014-08.org.nvmexpress:uuid:$id,hostid=$id >/dev/nvme-fabrics
    """
    create_options = "--accept-no-aptpl"
    may_give_way = True
    disk = "/dev/nvme0n1"

    def __init__(self, node: Image = NOTHING) -> None:
        initiator = Image(suite=self.SUITE, modules="nvme_tcp", files={"bin/connect": self.LOGIN})
        self.node = initiator + CONNECT + awaiting(self.disk) + node
        self.array = Image(suite=self.SUITE, modules="nvmet_tcp") + CONFIGFS

    def export(self, array: Qemu, nodes: Sequence[Qemu]) -> None:
        subsystem = f"{self.NVMET}/subsystems/{self.NQN}"
        array.sh(f"""
            mkdir -p {subsystem}/namespaces/1
            echo 1 >{subsystem}/attr_allow_any_host
            cd {subsystem}/namespaces/1
            echo -n /dev/vdb >device_path
            echo 1 >resv_enable
            echo 1 >enable
        """)
        for path, portal in PORTALS.items():
            array.sh(f"""
                mkdir {self.NVMET}/ports/{path}
                cd {self.NVMET}/ports/{path}
                echo tcp >addr_trtype
                echo ipv4 >addr_adrfam
                echo {portal} >addr_traddr
                echo 4420 >addr_trsvcid
                ln -s {subsystem} subsystems/{self.NQN}
            """)

    def set_role(self, array: Qemu, path: int, role: Role) -> None:
        state = {"active": "optimized", "standby": "inaccessible", "changing": "change"}[role]
        array.sh(f"echo {state} >{self.NVMET}/ports/{path}/ana_groups/1/ana_state")

    def device(self, node: Qemu, path: int) -> str:
        return node.sh(f"grep -lF ={PORTALS[path]}, /sys/class/nvme/*/address").split("/")[-2]

    def live_paths(self, node: Qemu) -> int:
        return node.sh("cat /sys/class/nvme/*/state").split().count("live")
