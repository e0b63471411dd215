"""How the array exports a disk on two ports, and how a node attaches it."""

import re
from abc import ABC, abstractmethod
from typing import Literal

from guests import PORTALS, Host

Role = Literal["active", "standby", "changing"]


class Transport(ABC):
    suite: str
    array_modules: list[str]
    node_modules: list[str]
    # A node runs `attach` when it boots, which runs `connect PORTAL` for each word of /etc/portals.
    files: dict[str, str]
    disk: str
    create_options = ""
    # Whether an owner that loses one path may leave the disk to another node.
    may_give_way = False

    @abstractmethod
    def export(self, array: Host, nodes: list[Host]) -> None:
        """Exports the array's volume on both ports, which are active."""

    @abstractmethod
    def set_role(self, array: Host, path: int, role: Role) -> None:
        """Sets the ALUA or ANA state of a port."""

    @abstractmethod
    def device(self, node: Host, path: int) -> str:
        """Returns the kernel's name for a path."""

    @abstractmethod
    def live_paths(self, node: Host) -> int:
        """Returns the number of paths that are connected, according to the operating system."""


class Iscsi(Transport):
    """LIO with implicit ALUA, and open-iscsi and multipathd with their default timeouts."""

    TARGET = "iqn.2026-01.test:array"
    UNIT = "/sys/kernel/config/target/core/iblock_0/quorum"

    suite = "bookworm"
    array_modules = ["target_core_iblock", "iscsi_target_mod"]
    node_modules = """crct10dif_generic crc64_rocksoft_generic scsi_dh_alua sd_mod sg iscsi_tcp
        dm_service_time""".split()
    disk = "/dev/mapper/mpatha"
    files = {
        "etc/iscsi/iscsid.conf": "node.conn[0].timeo.noop_out_interval = 5\n"
        "node.conn[0].timeo.noop_out_timeout = 5\n",
        "etc/multipath.conf": """defaults {
            user_friendly_names yes
            find_multipaths greedy
            no_path_retry queue
        }
        """,
        "lib/udev/rules.d/60-wwid.rules": 'ACTION!="remove", KERNEL=="sd*", '
        'IMPORT{program}="scsi_id --export --whitelisted -d $devnode"\n',
        "bin/connect": f"""#!/bin/sh -e
            iscsiadm -m node -T {TARGET} -p $1 -o new
            iscsiadm -m node -T {TARGET} -p $1 --login
        """,
        "bin/attach": f"""#!/bin/sh
            echo InitiatorName=iqn.2026-01.test:$host >/etc/iscsi/initiatorname.iscsi
            # A loss of power soon after a boot leaves empty records, which iscsiadm cannot replace.
            rm -rf /etc/iscsi/nodes/*
            /lib/systemd/systemd-udevd --daemon
            multipathd -d >>/var/log/multipathd 2>&1 &
            iscsid
            for portal in $(cat /etc/portals); do connect $portal; done
            until [ -e {disk} ]; do sleep 1; done
        """,
    }

    def export(self, array: Host, nodes: list[Host]) -> None:
        array.sh(f"""
            mkdir -p {self.UNIT}
            cd {self.UNIT}
            echo udev_path=/dev/vdb >control
            echo 5a0001 >wwn/vpd_unit_serial
            echo 1 >enable
        """)
        for path, portal in PORTALS.items():
            group = f"/sys/kernel/config/target/iscsi/{self.TARGET}/tpgt_{path}"
            array.sh(f"""
                mkdir -p {self.UNIT}/alua/port{path} {group}/lun/lun_0 {group}/np/{portal}:3260
                cd {self.UNIT}/alua/port{path}
                echo {path} >tg_pt_gp_id
                echo 1 >alua_access_type
                cd {group}
                ln -s {self.UNIT} lun/lun_0/unit
                echo port{path} >lun/lun_0/alua_tg_pt_gp
                echo 0 >attrib/authentication
                echo 1 >enable
            """)
            for node in nodes:
                mapping = f"{group}/acls/iqn.2026-01.test:{node.name}/lun_0"
                array.sh(f"mkdir -p {mapping}; ln -s {group}/lun/lun_0 {mapping}/lun")

    def set_role(self, array: Host, path: int, role: Role) -> None:
        state = {"active": 0, "standby": 2, "changing": 15}[role]
        array.sh(f"echo {state} >{self.UNIT}/alua/port{path}/alua_access_state")

    def device(self, node: Host, path: int) -> str:
        return node.sh(f"""
            file=$(grep -lxF {PORTALS[path]} /sys/class/iscsi_connection/*/persistent_address)
            ls ${{file%/*}}/device/../target*/*/block
        """).strip()

    def live_paths(self, node: Host) -> int:
        return len(re.findall(r"\d+:\d+ A ", node.sh("dmsetup status mpatha")))


class Nvme(Transport):
    """Linux's NVMe target over TCP with ANA, and native multipath."""

    NQN = "nqn.2026-01.test:array"
    NVMET = "/sys/kernel/config/nvmet"

    # The target has reservations from Linux 6.13 on, and cannot keep them across a loss of power.
    suite = "trixie-backports"
    create_options = "--accept-no-aptpl"
    may_give_way = True
    array_modules = ["nvmet_tcp"]
    node_modules = ["nvme_tcp"]
    disk = "/dev/nvme0n1"
    files = {
        "bin/connect": f"""#!/bin/sh
            id=0000000$host-0000-4000-8000-00000000000$host
            to=transport=tcp,traddr=$1,trsvcid=4420,nqn={NQN},reconnect_delay=2
            echo $to,hostnqn=nqn.2014-08.org.nvmexpress:uuid:$id,hostid=$id >/dev/nvme-fabrics
        """,
        "bin/attach": f"""#!/bin/sh
            for portal in $(cat /etc/portals); do connect $portal; done
            until [ -e {disk} ]; do sleep 1; done
        """,
    }

    def export(self, array: Host, nodes: list[Host]) -> None:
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

    def set_role(self, array: Host, path: int, role: Role) -> None:
        state = {"active": "optimized", "standby": "inaccessible", "changing": "change"}[role]
        array.sh(f"echo {state} >{self.NVMET}/ports/{path}/ana_groups/1/ana_state")

    def device(self, node: Host, path: int) -> str:
        return node.sh(f"grep -lF ={PORTALS[path]}, /sys/class/nvme/*/address").split("/")[-2]

    def live_paths(self, node: Host) -> int:
        return node.sh("cat /sys/class/nvme/*/state").split().count("live")
