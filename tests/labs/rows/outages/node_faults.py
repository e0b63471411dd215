"""The faults. Each is a context that harms a node, and repairs the cause when it is left."""

import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import NamedTuple

from cell_cluster import FABRICS, QUORUMS, AnyCluster
from lab import until
from machines import ip
from node import Node
from setups import Mail, Setup
from storage_setups import Guest

UNUSED_MAC = "02:00:00:00:00:ff"


class Scene(NamedTuple):
    cluster: AnyCluster
    setups: list[Setup]
    victim: Node


@contextmanager
def power_loss(scene: Scene) -> Iterator[None]:
    scene.victim.power_off()
    yield


@contextmanager
def stun(scene: Scene) -> Iterator[None]:
    scene.victim.freeze(True)
    yield
    if scene.victim.is_on:
        scene.victim.freeze(False)


@contextmanager
def partition(scene: Scene) -> Iterator[None]:
    """The node reaches its clients and the array, but no other node and no witness."""
    others = [one for one in scene.cluster.machines if one is not scene.victim]
    # The victim loses all at once. One link after the other would be two faults.
    cuts = {scene.victim: others} | {one: [scene.victim] for one in others}

    def change(line: str) -> None:
        for source, targets in cuts.items():
            if source.is_on:
                lines = (f"{line.format(one.address)} {source.lan_interface}\n" for one in targets)
                source.sh("/sbin/ip -batch -", "".join(lines))

    # A route would report an error to the sender, but a wrong neighbour does not.
    change(f"neighbour replace {{}} lladdr {UNUSED_MAC} dev")
    yield
    change("neighbour delete {} dev")


@contextmanager
def pulled(node: Node, fabrics: tuple[str, ...]) -> Iterator[None]:
    """The cables drop all packets, and keep their carrier."""
    ip([f"link set {node.port(fabric)} nomaster" for fabric in fabrics])
    yield
    if node.is_on:
        ip([f"link set {node.port(fabric)} master {fabric}" for fabric in fabrics])


def one_path(scene: Scene) -> AbstractContextManager[None]:
    return pulled(scene.victim, FABRICS[:1])


def all_paths(scene: Scene) -> AbstractContextManager[None]:
    return pulled(scene.victim, FABRICS)


@contextmanager
def large_packets(scene: Scene) -> Iterator[None]:
    ip([f"link set {scene.victim.port('lan')} mtu 1000"])
    yield
    if scene.victim.is_on:
        ip([f"link set {scene.victim.port('lan')} mtu 1500"])


@contextmanager
def full_data_disks(scene: Scene) -> Iterator[None]:
    """No other node can help, so the repair comes soon, wherever a file system is by then."""

    def repair(setup: Setup) -> bool:
        node = scene.cluster.node_of(setup.group)
        return node.attempt(f"rm {setup.mount}/filler").returncode == 0

    for setup in scene.setups:
        if setup.mount:
            scene.victim.sh(f"cat /dev/zero >{setup.mount}/filler || sync -f {setup.mount}")
    yield
    for setup in scene.setups:
        if setup.mount:
            until(f"room on {setup.mount}", partial(repair, setup), pause=1)


@contextmanager
def read_only_data_disks(scene: Scene) -> Iterator[None]:
    """An error makes ext4 refuse all writes. No repair follows."""
    for setup in scene.setups:
        if setup.mount:
            scene.victim.sh(f"""
                mount -o remount,errors=remount-ro {setup.mount}
                number=$(awk '$5 == "{setup.mount}" {{ print $3 }}' /proc/self/mountinfo)
                device=$(readlink -f /sys/dev/block/$number)
                echo lab >/sys/fs/ext4/${{device##*/}}/trigger_fs_error
            """)
    yield


@contextmanager
def hung_application(scene: Scene) -> Iterator[None]:
    processes = {setup.process for setup in scene.setups}
    scene.victim.signal_programs(processes, signal.SIGSTOP)
    yield
    scene.victim.signal_programs(processes, signal.SIGCONT)


@contextmanager
def erring_application(scene: Scene) -> Iterator[None]:
    """The web servers answer 500 on this node, also after a restart. The rest is left alone."""
    flags = " ".join(f"/dev/shm/{setup.process}.sick" for setup in scene.setups)
    scene.victim.sh(f"touch {flags}")
    yield
    scene.victim.sh(f"rm {flags}")


@contextmanager
def missing_program(scene: Scene) -> Iterator[None]:
    """The programs can no longer be run, and their processes end."""
    for setup in scene.setups:
        scene.victim.sh(f"mount --bind /dev/null {setup.program}")
    scene.victim.signal_programs({setup.process for setup in scene.setups}, signal.SIGKILL)
    yield
    for setup in scene.setups:
        scene.victim.sh(f"umount {setup.program}")


@contextmanager
def qctl_restart(scene: Scene) -> Iterator[None]:
    scene.victim.sh(f"kill -KILL {scene.victim.service()}")
    yield


@contextmanager
def sabotage(scene: Scene) -> Iterator[None]:
    """Breaks every promise to the client of the unfenced storage, behind the cluster's back."""
    other = scene.cluster.other(scene.victim)
    twin = f"QCTL_NODE={other.name} PORT=1 JOURNAL={Mail.journal} timeout 1 {Mail.program}"
    other.sh(f": >{Mail.journal}; {twin} || :")
    ip([f"neighbour replace {Mail.address} lladdr {UNUSED_MAC} dev lan"])
    yield
    ip([f"neighbour delete {Mail.address} dev lan"])
    scene.cluster.nodes[-1].freeze(True)


@contextmanager
def reset_guest_disk(scene: Scene) -> Iterator[None]:
    """Makes the guest count from zero again, behind the cluster's back."""
    scene.victim.signal_programs({Guest.process}, signal.SIGSTOP)
    scene.victim.sh(f"sleep 1; dd if=/web.img of={Guest.disk} bs=4k count=1 oflag=direct")
    scene.victim.signal_programs({Guest.process}, signal.SIGKILL)
    yield


class Fault(NamedTuple):
    title: str
    harm: Callable[[Scene], AbstractContextManager[None]]
    # The documented time until the service is back, and an allowance for its start.
    limit_s: float
    roles: tuple[str, ...] = ("active", "standby", "owner")
    quorums: tuple[str, ...] = QUORUMS
    # For how long `status` may stay healthy. A check begins every 5 s, and times out after 5 s.
    notice_s: float = 12
    needs_data_disks: bool = False
    # Whether it is repaired even if the clients still wait within their limit.
    is_brief: bool = False
    least_s: float = 0
    may_move_groups: bool = True
    # For how long a group that an operator moves to the victim may try to start there.
    futile_start_s: float = 0


ALL_ROLES = "active", "standby", "owner", "active-owner"
START_S = 5
# docs/operate/failures.md: a lost node, and a member that receives no changes.
LOSS_S, HALF_DEAD_S = 3 + START_S, 15 + 3 + START_S
# docs/operate/failures.md: the failed checks and one restart, and the time to stop.
SICK_S = 60 + 20 + START_S

FAULTS = {
    "power": Fault("power loss", power_loss, LOSS_S, ALL_ROLES),
    "stun": Fault("stun", stun, LOSS_S, ALL_ROLES),
    "partition": Fault("partition", partition, LOSS_S, ALL_ROLES),
    "one-path": Fault(
        "one path lost", one_path, START_S, ALL_ROLES, ("multipath",), may_move_groups=False
    ),
    # It outlasts `lost_disk_s`.
    "all-paths": Fault("all paths lost", all_paths, LOSS_S, ALL_ROLES, QUORUMS[:2], least_s=50),
    # A standby's connection times out after up to 10 s, and then two between the nodes.
    "large-packets": Fault("large packets dropped", large_packets, HALF_DEAD_S, notice_s=22),
    "slow-disk": Fault("slow system disk", lambda on: on.victim.slow_disk(), HALF_DEAD_S),
    "full-disk": Fault("full system disk", lambda on: on.victim.full_disk(), HALF_DEAD_S),
    "read-only": Fault("read-only system disk", lambda on: on.victim.read_only_disk(), HALF_DEAD_S),
    "full-data": Fault(
        "full data disk", full_data_disks, SICK_S, ("active",), needs_data_disks=True, is_brief=True
    ),
    "read-only-data": Fault(
        "read-only data disk", read_only_data_disks, SICK_S, ("active",), needs_data_disks=True
    ),
    "memory": Fault("short memory", lambda on: on.victim.short_memory(), HALF_DEAD_S),
    "hung": Fault("hung application", hung_application, SICK_S, ("active", "standby")),
    # docs/operate/health-checks.md: the first pass must come within `start_s`.
    "erring": Fault(
        "erring application", erring_application, SICK_S, ("active", "standby"), futile_start_s=180
    ),
    "missing": Fault("missing program", missing_program, SICK_S, ("active", "standby")),
    "restart": Fault("`qctl` is killed", qctl_restart, LOSS_S),
}
# By site.
SABOTAGES = {
    "powered": Fault("sabotage", sabotage, LOSS_S),
    "san": Fault("sabotage", reset_guest_disk, SICK_S),
}
