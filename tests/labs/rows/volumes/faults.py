"""Nodes, paths and legs of mirrors fail, and operators work on the volumes."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import product

from matrix.checks import expect, guarantee
from matrix.cluster import FABRICS
from matrix.qemu.transports import PORTALS, serial, unit
from rows.volumes.data_san import DataSan, layers, volumes, wait, zfs
from rows.volumes.luns import ATTACHED_LUN, set_mapped
from rows.volumes.queued import return_while_running

FENCE = "qctl resource set --wait 0 plain.disk fence=/dev/mapper/lun1"
CACHE = "mkdir -p /etc/zfs; zpool set cachefile="
# The stack, a mistake, what `status` says about it, and its repair.
MISTAKES = [
    ("plain", f"{FENCE},/dev/mapper/lun2", "lists /dev/mapper/lun2", FENCE),
    ("zfs", f"{CACHE}/etc/zfs/zpool.cache tank", "cache", f"{CACHE}none tank"),
    ("zfs", "zpool set multihost=on tank", "multihost", "zpool set multihost=off tank"),
    (
        "zfs",
        "printf 000$host | tr bc cb >/etc/hostid",
        "has the host ID",
        "printf 000$host >/etc/hostid",
    ),
    ("luks", "echo secret /dev/mapper/lun6 >/etc/crypttab", "would open", "rm /etc/crypttab"),
    ("md", "mv /etc/mdadm /etc/unused", "would assemble", "mv /etc/unused /etc/mdadm"),
]


@volumes.row(long=True)
@layers.row(long=True)
@zfs.row(long=True)
def wrong_settings(san: DataSan) -> None:
    """Status names each setting that would let another node use the volume."""
    for name, mistake, problem, repair in MISTAKES:
        if name in san.stacks:
            san.active.sh(mistake)
            san.until_problem(san.standby, problem)
            san.active.sh(repair)
    wait("the listed LUN to be released", san.is_reserved)


# For a LUN and LVM, the outages of the site `san` take the power of either node.
@layers.row()
@zfs.row()
def power_loss(san: DataSan) -> None:
    """The successor finds each synced write, and the node that boots leaves the volumes alone."""
    san.take_power(san.active)
    san.until_writing_on(san.standby)
    san.rejoin(san.standby)


@volumes.row(long=True)
@layers.row(long=True)
@zfs.row(long=True)
def lost_paths(san: DataSan) -> None:
    """A node without paths is named, loses its groups, and cleans up before the paths return."""
    victim, survivor = san.active, san.standby
    with victim.silenced(*FABRICS):
        san.until_problem(survivor, f"{victim.name} has no path to naa.")
        san.until_writing_on(survivor)
        san.until_clean(victim)


@volumes.row(long=True)
@layers.row(long=True)
@zfs.row(long=True)
def standby_without_luns(san: DataSan) -> None:
    """Status names each LUN that the standby lacks, and no group is sent there."""
    luns = [max(stack.luns) for stack in san.stacks.values() if ATTACHED_LUN not in stack.luns]
    set_mapped(san.array, [san.standby], luns, False)
    for lun in luns:
        san.until_problem(san.active, f"{san.standby.name} has no path to naa.6001405{serial(lun)}")
    for name in san.stacks.keys() - {"attached"}:
        moved = san.active.api.request(f"/groups/{name}/move", {"to": san.standby.name})
        expect(not moved, f"{name} was sent to a node without its disk")
    set_mapped(san.array, [san.standby], luns, True)


@volumes.row(long=True)
@layers.row(long=True)
@zfs.row(long=True)
def late_path(san: DataSan) -> None:
    """A path that returns after the groups have started is registered without a restart."""
    with san.standby.silenced(FABRICS[1]):
        san.until_paths(san.standby, 1)
        san.move_groups()
        starts, luns = san.starts, san.luns - {ATTACHED_LUN}
    read = "cat " + " ".join(f"{unit(lun)}/pr/res_pr_registered_i_pts" for lun in luns)
    wait("all keys", lambda: san.array.sh(read).count("Key:") == len(PORTALS) * len(luns))
    san.until_writing_on(san.active)
    expect(san.starts == starts, "the new path has restarted a writer")


def add_luns(san: DataSan, steps: Iterable[tuple[int, str]]) -> None:
    for lun, commands in steps:
        san.active.sh(f"cd /dev/mapper; {commands}")
        san.luns.add(lun)
    wait("the new LUNs to be reserved", san.is_reserved)


@contextmanager
def hidden_legs(san: DataSan) -> Iterator[dict[str, int]]:
    """Hides a leg of each mirror from both nodes, and brings it up to date afterwards."""
    mirrors = {name: stack.leg for name, stack in san.stacks.items() if stack.leg}
    legs = dict(mirrors.values())
    for node, lun in product(san.running(), legs):
        node.sh(f"multipathd disablequeueing map lun{lun}")
    set_mapped(san.array, san.nodes, legs, False)
    san.luns -= legs.keys()
    yield {name: lun for name, (lun, _) in mirrors.items()}
    set_mapped(san.array, san.nodes, legs, True)
    if not san.standby.is_on:
        san.rejoin(san.standby)
    san.until_connected()
    for node, lun in product(san.nodes, legs):
        node.sh(f"multipathd restorequeueing map lun{lun}")
    add_luns(san, legs.items())


@layers.row(long=True)
@zfs.row(long=True)
def lost_leg(san: DataSan) -> None:
    """A mirror that has lost a leg is reported, and can still move."""
    with hidden_legs(san) as legs:
        for name in legs:
            san.until_problem(san.active, f"{name}: .* lacks a current")
        san.move_groups()


@layers.row()
@zfs.row()
def lost_leg_and_node(san: DataSan) -> None:
    """If no node has seen a leg fail, its mirror waits for the command that status names."""
    survivor = san.standby
    san.take_power(san.active)
    with hidden_legs(san) as legs:
        for name, lun in legs.items():
            advice = f"qctl group forget-disk {name} naa.6001405{serial(lun)}"
            san.until_problem(survivor, advice)
            guarantee(san.writers[name] != survivor.name, f"{name} runs without a current leg")
            survivor.sh(f"{advice} --yes")
        san.until_writing_on(survivor)


@volumes.row()
@layers.row(long=True)
def manual_activation(san: DataSan) -> None:
    """No write is lost on a node where the volumes were already active, with outdated mappings."""
    for stack in san.stacks.values():
        san.standby.sh(f"cd /dev/mapper; {stack.activation}")
    if "lvm" in san.stacks:
        san.active.sh("""
            lvextend -i 1 -L +8M vg/data; resize2fs /dev/vg/data
            lvcreate --snapshot -n backup -L 8M vg/data
        """)
    san.move_groups()
    if "lvm" in san.stacks:
        san.active.sh("lvremove --yes vg/backup")


@zfs.row(long=True)
def busy_move(san: DataSan) -> None:
    """A move exports the pool although a shell outside the group keeps it busy for a while."""
    san.active.sh("cd /srv/zfs; sleep 25 >/dev/null 2>&1 &")
    san.active.qctl(f"group move zfs {san.standby.name} --wait 3m")
    expect("tank" not in san.active.sh("ls /proc/spl/kstat/zfs"), "the pool was not exported")
    san.active.qctl("group move zfs $host --wait 3m")


@volumes.row(long=True)
def renamed_volumes(san: DataSan) -> None:
    """The group continues after a `vgrename`, and its stop leaves no volume active."""
    san.active.sh("vgrename vg renamed")
    san.until_problem(san.active, "^lvm: ")
    san.until_writing_on(san.active)
    san.active.qctl("group stop lvm --wait 3m")
    expect("renamed" not in san.active.sh("dmsetup ls"), "a volume is still active")
    san.active.sh("vgrename renamed vg")
    san.start_groups()


@volumes.row(alone=True)
@layers.row(alone=True, long=True)
@zfs.row(alone=True, long=True)
def growth_and_removal(san: DataSan) -> None:
    """A LUN that is added to a running group is fenced, and one that is removed is released."""
    starts, stacks = san.starts, san.stacks.values()
    add_luns(san, [stack.growth for stack in stacks if stack.growth])
    san.until_writing_on(san.active)
    expect(san.starts == starts, "the growth has restarted a writer")
    return_while_running(san)
    san.check()
    for lun, commands in (stack.removal for stack in stacks if stack.removal):
        san.active.sh(f"cd /dev/mapper; {commands}")
        san.luns.remove(lun)
    wait("the old LUNs to be released", san.is_reserved)
    if "md" in san.stacks:
        advice = "mdadm --zero-superblock /dev/mapper/lun9"
        san.until_problem(san.active, advice)
        san.active.sh(advice)
    san.check()
    san.move_groups()
