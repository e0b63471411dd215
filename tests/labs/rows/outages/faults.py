"""The faults. Each is a context that harms a node, and repairs the cause when it is left."""

import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import NamedTuple

from matrix.checks import until
from matrix.cluster import FABRICS, Cluster
from matrix.network import UNUSED_MAC, changed, ip

from rows.outages.applications import Application, Mail, place_of
from rows.outages.machine import Node
from rows.outages.storage import Guest

QUORUMS = "multipath", "three-disks", "witness"


class Scene(NamedTuple):
    cluster: Cluster[Node]
    apps: list[Application]
    victim: Node


@contextmanager
def power_loss(scene: Scene) -> Iterator[None]:
    scene.victim.power_off()
    yield


def partition(scene: Scene) -> AbstractContextManager[None]:
    return scene.cluster.partitioned(scene.victim)


def one_path(scene: Scene) -> AbstractContextManager[None]:
    return scene.victim.silenced(FABRICS[0])


def all_paths(scene: Scene) -> AbstractContextManager[None]:
    return scene.victim.silenced(*FABRICS)


def large_packets(scene: Scene) -> AbstractContextManager[None]:
    return changed({scene.victim.port("lan"): ("mtu 1000", "mtu 1500")})


@contextmanager
def full_data_disks(scene: Scene) -> Iterator[None]:
    """No other node can help, so the repair comes soon, wherever a file system is by then."""

    def repair(app: Application) -> bool:
        node = place_of(scene.cluster, app.group)
        return node.succeeds(f"rm {app.mount}/filler")

    for app in scene.apps:
        if app.mount:
            scene.victim.sh(f"cat /dev/zero >{app.mount}/filler || sync -f {app.mount}")
    yield
    for app in scene.apps:
        if app.mount:
            until(f"room on {app.mount}", partial(repair, app), pause=1)


@contextmanager
def read_only_data_disks(scene: Scene) -> Iterator[None]:
    """An error makes ext4 refuse all writes. No repair follows."""
    for app in scene.apps:
        if app.mount:
            scene.victim.sh(f"""
                mount -o remount,errors=remount-ro {app.mount}
                number=$(awk '$5 == "{app.mount}" {{ print $3 }}' /proc/self/mountinfo)
                device=$(readlink -f /sys/dev/block/$number)
                echo lab >/sys/fs/ext4/${{device##*/}}/trigger_fs_error
            """)
    yield


@contextmanager
def hung_application(scene: Scene) -> Iterator[None]:
    processes = {app.process for app in scene.apps}
    scene.victim.signal_programs(processes, signal.SIGSTOP)
    yield
    scene.victim.signal_programs(processes, signal.SIGCONT)


@contextmanager
def erring_application(scene: Scene) -> Iterator[None]:
    """The web servers answer 500 on this node, also after a restart. The rest is left alone."""
    flags = " ".join(f"/dev/shm/{app.process}.sick" for app in scene.apps)
    scene.victim.sh(f"touch {flags}")
    yield
    scene.victim.sh(f"rm {flags}")


@contextmanager
def missing_program(scene: Scene) -> Iterator[None]:
    """The programs can no longer be run, and their processes end."""
    for app in scene.apps:
        scene.victim.sh(f"mount --bind /dev/null {app.program}")
    scene.victim.signal_programs({app.process for app in scene.apps}, signal.SIGKILL)
    yield
    for app in scene.apps:
        scene.victim.sh(f"umount {app.program}")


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
    ip(f"neighbour replace {Mail.address} lladdr {UNUSED_MAC} dev lan")
    yield
    ip(f"neighbour delete {Mail.address} dev lan")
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
    "stun": Fault("stun", lambda on: on.victim.frozen(), LOSS_S, ALL_ROLES),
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
