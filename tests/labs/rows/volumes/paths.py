"""A path returns with a new session, refuses registrations, or leads to another LUN."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from matrix.array import Disk
from matrix.checks import expect, guarantee
from matrix.cluster import FABRICS
from matrix.namespace import Namespace
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import PORTALS, Iscsi, serial, unit, wwid
from matrix.rows import setup
from rows.volumes.data_san import DataSan, volumes, wait
from rows.volumes.luns import NODE, PORTS, RAW_BLOCK, set_mapped

# That of the stack `plain`.
LUN = 1
STRANGER = 99
LEASE_S = 25
PATHS = f"$(ls /sys/block/$(basename $(realpath /dev/mapper/lun{LUN}))/slaves)"
# Gives multipath the ID for which it has the alias.
RULE = f'ENV{{ID_SCSI_SERIAL}}=="SERVED", ENV{{ID_SERIAL}}="{wwid(LUN)}"\n'
SERVED = Iscsi([], NODE + Image(files={"lib/udev/rules.d/62.rules": RULE}), aliases={LUN: "lun1"})


class Served(DataSan):
    """The data LUN is on `qctl target serve`, which takes each new session for a new nexus."""

    def boot(self) -> None:
        super().boot()
        (server := Namespace("server", 98, FABRICS)).boot()
        portals = [f"{server.address_on(fabric)}:3260" for fabric in FABRICS]
        self.lun = Disk(server, "served", *portals, size="80MiB")
        self.lun.serve("--serial SERVED")
        for node in self.nodes:
            for record in records(self):
                node.sh(f"{record} -o new; {record} --login")
            node.sh(f"until [ -e /dev/mapper/lun{LUN} ]; do sleep 1; done")
        self.until_connected()

    def holders(self) -> dict[int, str]:
        shown = " ".join(self.lun.array.qctl(f"disk show {self.lun}").split())
        names = "".join(node.name for node in self.nodes if f".test:{node.name}" in shown)
        return {} if "reservation none" in shown else {LUN: names}


@setup(prepare=SERVED.download, heavy=True, after=DataSan.check)
def served() -> DataSan:
    return Served(SERVED, ["plain"])


def records(san: DataSan) -> list[str]:
    """Returns the beginning of iscsiadm's command for each path to the LUN."""
    if isinstance(san, Served):
        return [f"iscsiadm -m node -T {san.lun.target} -p {one}" for one in san.lun.portals]
    return [f"iscsiadm -m node -T {Iscsi.TARGET} -p {one}:3260" for one in PORTALS.values()]


def until_all_paths_write(node: Qemu) -> None:
    write = f"/bin/dd if=/dev/zero of=/dev/$path bs=64k count=1 seek={RAW_BLOCK} oflag=direct"
    script = f"for path in {PATHS}; do {write} && echo written; done"
    wait("writes on each path", lambda: node.attempt(script).stdout == "written\n" * len(PORTALS))


@contextmanager
def held(san: DataSan) -> Iterator[None]:
    """During a hold, no check of a resource can register a path in the service's place."""
    san.active.qctl("cluster hold --for 1h")
    yield
    san.active.qctl("cluster unhold")


@volumes.row(long=True)
@served.row(long=True)
def new_sessions(san: DataSan) -> None:
    """Each path can write again after a logout and a login, without a restart of the group."""
    starts = san.starts
    with held(san):
        for record in records(san):
            san.active.sh(f"{record} --logout; sleep 2; {record} --login")
            san.until_connected()
            until_all_paths_write(san.active)
    san.until_writing_on(san.active)
    expect(san.starts == starts, "a new session has restarted a writer")


@volumes.row(long=True)
def unavailable_port(san: DataSan) -> None:
    """Groups start while a port refuses registrations, which is reported and made up for later."""
    group, member = f"{unit(LUN)}/alua/updated", f"{PORTS[2]}/lun/lun_{LUN}/alua_tg_pt_gp"
    san.array.sh(f"""
        mkdir {group}; echo 2 >{group}/tg_pt_gp_id
        echo updated >{member}; echo 3 >{group}/alua_access_state
    """)
    san.move_groups()
    san.until_problem(san.standby, f"{san.active.name} cannot register the path")
    with held(san):
        san.array.sh(f"echo 0 >{group}/alua_access_state")
        # A kernel that has read the capacity meanwhile has set it to 0.
        for node in san.nodes:
            node.sh(f"for path in {PATHS}; do echo 1 >/sys/block/$path/device/rescan; done")
        until_all_paths_write(san.active)
    san.array.sh(f"echo default_tg_pt_gp >{member}; rmdir {group}")


def map_unit(san: DataSan, lun: int, store: str) -> None:
    set_mapped(san.array, san.nodes, [lun], False)
    for port in PORTS.values():
        san.array.sh(f"""
            cd {port}/lun; rm lun_{lun}/unit; rmdir lun_{lun}
            mkdir lun_{lun}; ln -s {store} lun_{lun}/unit
        """)
    if store == unit(0):
        for path, port in PORTS.items():
            san.array.sh(f"echo port{path} >{port}/lun/lun_0/alua_tg_pt_gp")
    set_mapped(san.array, san.nodes, [lun], True)


@contextmanager
def replaced(san: DataSan, lun: int) -> Iterator[str]:
    """Maps a blank unit at a LUN without a rescan, and checks that nothing touches it."""
    store, size = unit(STRANGER), 128 << 20
    san.array.sh(f"""
        mkdir -p {store}; cd {store}; truncate -s {size} /run/stranger
        echo fd_dev_name=/run/stranger,fd_dev_size={size} >control
        echo {serial(STRANGER)} >wwn/vpd_unit_serial; echo 1 >enable
    """)
    map_unit(san, lun, store)
    yield f"naa.6001405{serial(STRANGER)}"
    traces = san.array.sh(f"cat {store}/pr/res_pr_generation; stat -c %b /run/stranger").split()
    guarantee(traces == ["0x00000000", "0"], f"the stranger's generation and blocks: {traces}")
    expect("log create" not in str(san.problems()), "status suggests formatting the stranger")
    map_unit(san, lun, unit(lun))
    san.array.sh(f"rmdir {store}; rm /run/stranger")


@volumes.row()
def replaced_luns(san: DataSan) -> None:
    """Another unit in the place of the quorum disk or of a data disk is named and left alone."""
    # The change is sealed a second later, when the swap is over and no round has noticed it.
    san.active.api.request("/config", {"entries": {"groups/plain/moves_max": "59"}})
    with replaced(san, 0) as stranger:
        for node in san.nodes:
            san.until_problem(node, f"{node.name} .*{stranger}")
        # Outlasts a challenge, after which a node would have taken the disk, and a lease.
        san.active.output("config set groups/plain/moves_max=61 --wait 30s")
        san.until_writing_on(san.active)
    san.until_healthy()
    san.stop_groups()
    with replaced(san, LUN) as stranger:
        san.active.output("group start plain --wait 0")
        san.until_problem(san.active, stranger)
        san.stop_groups()
    san.writers.clear()
    san.start_groups()
    wait("all writers", lambda: len(san.writers) == len(san.stacks))
    san.command("move", to=san.active.name)


@volumes.row(long=True)
def unmapped_quorum_disk(san: DataSan) -> None:
    """The blank unit that LIO shows in the place of an unmapped LUN 0 deposes no owner."""
    set_mapped(san.array, san.nodes, [0], False)
    san.until_problem(san.active, "running groups continue")
    time.sleep(LEASE_S)
    san.until_writing_on(san.active)
    set_mapped(san.array, san.nodes, [0], True)
