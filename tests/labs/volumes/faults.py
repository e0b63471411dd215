"""The scenarios of volume-lab. Each begins and ends with all groups on one node."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import product

from data_san import PATIENCE_S, DataSan
from guests import PORTALS, Host
from lab import expect, until
from luns import ATTACHED_LUN, LUN_BYTES, serial, set_mapped, unit

# The block of 64 KiB on each LUN that the lost node tries to overwrite.
RAW_BLOCK = (LUN_BYTES >> 16) - 16


def move(san: DataSan) -> None:
    san.command("move", to=san.standby.name)
    san.until_writing_on(san.standby)


def power_loss(san: DataSan) -> None:
    san.active.sh("sync -f /")
    san.active.take_power()
    san.until_writing_on(san.standby)
    san.power_on(san.standby)


def standby_reboot(san: DataSan) -> None:
    san.reboot(san.standby)


def lost_paths(san: DataSan) -> None:
    victim, survivor = san.active, san.standby
    for path in PORTALS:
        victim.pull(path)
    san.until_problem(survivor, f"{victim.name} has no path to naa.")
    san.until_writing_on(survivor)
    san.until_clean(victim)
    for path in PORTALS:
        victim.plug(path)


def standby_without_luns(san: DataSan) -> None:
    luns = [max(stack.luns) for stack in san.stacks.values() if ATTACHED_LUN not in stack.luns]
    set_mapped(san.array, [san.standby], luns, False)
    for lun in luns:
        san.until_problem(san.active, f"{san.standby.name} has no path to naa.6001405{serial(lun)}")
    for name in san.stacks.keys() - {"attached"}:
        moved = san.active.client.request(f"/groups/{name}/move", {"to": san.standby.name})
        expect(not moved, f"{name} was sent to a node without its disk")
    set_mapped(san.array, [san.standby], luns, True)


def late_path(san: DataSan) -> None:
    """The groups move to a node with one path. Its other path returns, and must be registered."""
    target = san.standby
    target.pull(2)
    until("a failed path", lambda: san.transport.live_paths(target) == 1, PATIENCE_S, 3)
    move(san)
    starts, luns = san.starts, san.luns - {ATTACHED_LUN}
    target.plug(2)
    read = "cat " + " ".join(f"{unit(lun)}/pr/res_pr_registered_i_pts" for lun in luns)
    keys = len(PORTALS) * len(luns)
    until("all keys", lambda: san.array.sh(read).count("Key:") == keys, PATIENCE_S, 3)
    san.until_writing_on(target)
    expect(san.starts == starts, "the new path has restarted a writer")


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
    if not san.standby.process:
        san.power_on(san.standby)
    san.until_connected()
    for node, lun in product(san.nodes, legs):
        node.sh(f"multipathd restorequeueing map lun{lun}")
    add_luns(san, legs.items())


def lost_leg(san: DataSan) -> None:
    with hidden_legs(san) as legs:
        for name in legs:
            san.until_problem(san.active, f"{name}: .* lacks a current")
        move(san)


def lost_leg_and_node(san: DataSan) -> None:
    """No node has seen the legs fail, so each mirror must wait for the operator."""
    survivor = san.standby
    san.active.sh("sync -f /")
    san.active.take_power()
    with hidden_legs(san) as legs:
        for name, lun in legs.items():
            advice = f"qctl group forget-disk {name} naa.6001405{serial(lun)}"
            san.until_problem(survivor, advice)
            expect(san.writers[name] != survivor.name, f"{name} runs without a current leg")
            survivor.sh(f"{advice} --yes")
        san.until_writing_on(survivor)


def manual_activation(san: DataSan) -> None:
    """The groups move to a node where their volumes are active, with outdated mappings."""
    for stack in san.stacks.values():
        san.standby.sh(f"cd /dev/mapper; {stack.activation}")
    if "lvm" in san.stacks:
        san.active.sh("""
            lvextend -i 1 -L +8M vg/data; resize2fs /dev/vg/data
            lvcreate --snapshot -n backup -L 8M vg/data
        """)
    move(san)
    if "lvm" in san.stacks:
        san.active.sh("lvremove --yes vg/backup")


def busy_move(san: DataSan) -> None:
    """A shell outside the group keeps the pool busy during the first exports."""
    if "zfs" not in san.stacks:
        return
    san.active.sh("cd /srv/zfs; sleep 25 >/dev/null 2>&1 &")
    san.active.sh(f"qctl group move zfs {san.standby.name} --wait 3m")
    expect("tank" not in san.active.sh("ls /proc/spl/kstat/zfs"), "the pool was not exported")
    san.active.sh("qctl group move zfs $host --wait 3m")


def renamed_volumes(san: DataSan) -> None:
    """The group continues after a `vgrename`, and its stop leaves no volume active."""
    if "lvm" not in san.stacks:
        return
    san.active.sh("vgrename vg renamed")
    san.until_problem(san.active, "^lvm: ")
    san.until_writing_on(san.active)
    san.active.sh("qctl group stop lvm --wait 3m")
    expect("renamed" not in san.active.sh("dmsetup ls"), "a volume is still active")
    san.prefer(san.active)
    san.active.sh("vgrename renamed vg; qctl group start lvm --wait 3m")


def wrong_settings(san: DataSan) -> None:
    fence = "qctl resource set --wait 0 plain.disk fence=/dev/mapper/lun1"
    cache, multihost = "mkdir -p /etc/zfs; zpool set cachefile=", "zpool set multihost="
    host_id = "printf 000{} >/etc/hostid"
    for name, mistake, problem, repair in [
        ("plain", f"{fence},/dev/mapper/lun2", "lists /dev/mapper/lun2", fence),
        ("zfs", f"{cache}/etc/zfs/zpool.cache tank", "cache", f"{cache}none tank"),
        ("zfs", f"{multihost}on tank", "multihost", f"{multihost}off tank"),
        ("zfs", host_id.format(san.standby.name), "has the host ID", host_id.format("$host")),
        ("luks", "echo secret /dev/mapper/lun6 >/etc/crypttab", "would open", "rm /etc/crypttab"),
        ("md", "mv /etc/mdadm /etc/unused", "would assemble", "mv /etc/unused /etc/mdadm"),
    ]:
        if name in san.stacks:
            san.active.sh(mistake)
            san.until_problem(san.standby, problem)
            san.active.sh(repair)
    until("the listed LUN to be released", san.is_reserved, PATIENCE_S, 3)


def add_luns(san: DataSan, steps: Iterable[tuple[int, str]]) -> None:
    for lun, commands in steps:
        san.active.sh(f"cd /dev/mapper; {commands}")
        san.luns.add(lun)
    until("the new LUNs to be reserved", san.is_reserved, PATIENCE_S, 3)


def growth(san: DataSan) -> None:
    starts = san.starts
    steps = [stack.growth for stack in san.stacks.values() if stack.growth]
    add_luns(san, [step for step in steps if step[0] not in san.luns])
    san.until_writing_on(san.active)
    expect(san.starts == starts, "the growth has restarted a writer")


def removal(san: DataSan) -> None:
    growth(san)
    for lun, commands in filter(None, (stack.removal for stack in san.stacks.values())):
        san.active.sh(f"cd /dev/mapper; {commands}")
        san.luns.remove(lun)
    until("the old LUNs to be released", san.is_reserved, PATIENCE_S, 3)
    if "md" in san.stacks:
        advice = "mdadm --zero-superblock /dev/mapper/lun9"
        san.until_problem(san.active, advice)
        san.active.sh(advice)
    san.check()
    move(san)


def write_marks(san: DataSan, node: Host, word: str, suffix: str = "") -> None:
    node.sh(f"yes {word} | head -c 65536 >/run/mark")
    for name in san.stacks:
        copy = f"dd if=/run/mark of=/srv/{name}/mark bs=64k conv=notrunc,fsync"
        node.sh(f"{copy} >/dev/null 2>&1 {suffix}")


def count_queued(node: Host) -> int:
    return len(node.run("/usr/bin/pgrep -f '^/bin/dd .*/dev/mapper/'", check=False).split())


@contextmanager
def queued_writes(san: DataSan) -> Iterator[None]:
    """Cuts the active node off during a write to each file system and to each LUN.

    Its paths return after the body. Its LAN returns last, so that only the disks can stop it.
    """
    luns = san.luns - {ATTACHED_LUN}
    victim, survivor = san.active, san.standby
    write_marks(san, victim, "first")
    for path in PORTALS:
        victim.pull(path)
    san.set_lan(victim, False)
    write_marks(san, victim, "old", "&")
    for lun in luns:
        copy = f"/bin/dd if=/run/mark of=/dev/mapper/lun{lun} bs=64k seek={RAW_BLOCK}"
        victim.sh(f"{copy} conv=notrunc oflag=direct >/dev/null 2>&1 &")
    san.until_writing_on(survivor)
    write_marks(san, survivor, "new")
    yield
    expect(count_queued(victim) == len(luns), "the writes are not queued")
    for path in PORTALS:
        victim.plug(path)
    until("the queued writes to end", lambda: not count_queued(victim), PATIENCE_S, 3)
    san.set_lan(victim, True)
    read = f"dd bs=64k skip={RAW_BLOCK} count=1 2>/dev/null"
    hit = [lun for lun in luns if "old\nold" in san.array.sh(f"{read} </run/lun{lun} | head -c 8")]
    expect(not hit, f"SAFETY VIOLATION: the lost node has written to the LUNs {hit}")


def check_marks(san: DataSan) -> None:
    san.until_writing_on(san.active)
    for name in san.stacks:
        words = san.active.sh(f"dd if=/srv/{name}/mark bs=64k iflag=direct 2>/dev/null | uniq")
        expect(words.split() == ["new"], f"SAFETY VIOLATION: {name} has the mark {words[:80]}")


def return_while_running(san: DataSan) -> None:
    with queued_writes(san):
        pass
    check_marks(san)


def return_while_moving(san: DataSan) -> None:
    """The writes arrive during a stop and start. Then the groups move to the node that had them."""
    with queued_writes(san):
        starts = san.starts + len(san.stacks)
        san.command("restart")
    until("the groups to restart", lambda: san.starts >= starts, PATIENCE_S)
    # A group restarts on the other node if the cleanup after its agent's stop is slow.
    for group in san.active.client.status()["groups"]:
        if group.get("node") != san.active.name:
            san.active.sh(f"qctl group move {group['name']} $host --wait 3m")
    san.check()
    move(san)
    check_marks(san)


def return_while_stopped(san: DataSan) -> None:
    name = next(iter(san.stacks))
    with queued_writes(san):
        san.stop_groups()
        why = san.active.run(f"qctl why {name}", check=False)
    expect(f"qctl group release {name} --node {san.standby.name}" in why, why)
    san.recover(san.standby)
    # No node reaches the attached LUN while its group is stopped.
    until("free disks", lambda: san.holders().keys() <= {ATTACHED_LUN}, PATIENCE_S, 3)
    san.prefer(san.active)
    san.command("start")
    check_marks(san)


SCENARIOS: dict[str, Callable[[DataSan], None]] = {
    "wrong-settings": wrong_settings,
    "move": move,
    "growth": growth,
    "return-while-stopped": return_while_stopped,
    "power-loss": power_loss,
    "lost-paths": lost_paths,
    "return-while-running": return_while_running,
    "return-while-moving": return_while_moving,
    "standby-reboot": standby_reboot,
    "standby-without-luns": standby_without_luns,
    "lost-leg": lost_leg,
    "lost-leg-and-node": lost_leg_and_node,
    "late-path": late_path,
    "manual-activation": manual_activation,
    "busy-move": busy_move,
    "renamed-volumes": renamed_volumes,
    "removal": removal,
}
