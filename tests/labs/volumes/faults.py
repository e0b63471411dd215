"""The scenarios of volume-lab. Each begins and ends with all groups on one node."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from data_san import PATIENCE_S, DataSan
from guests import PORTALS, Host
from lab import expect, say, until


def move(san: DataSan) -> None:
    san.command("move", to=san.standby.name)
    san.until_writing_on(san.standby)


def power_loss(san: DataSan) -> None:
    san.active.sh("sync -f /")
    san.active.take_power()
    san.until_writing_on(san.standby)
    san.power_on(san.standby)


def standby_reboot(san: DataSan) -> None:
    san.standby.sh("sync -f /")
    san.standby.take_power()
    san.power_on(san.standby)


def lost_paths(san: DataSan) -> None:
    victim, survivor = san.active, san.standby
    for path in PORTALS:
        victim.pull(path)

    def problems() -> list[str]:
        found = survivor.client.status().get("problems", [])
        return [text for text in found if text.startswith(f"{victim.name} has no path to naa.")]

    say(f"  {until('status to show the loss', problems, PATIENCE_S, 2)[0]}")
    san.until_writing_on(survivor)
    san.until_clean(victim)
    for path in PORTALS:
        victim.plug(path)


def growth(san: DataSan) -> None:
    for lun, commands in filter(None, (stack.growth for stack in san.stacks.values())):
        san.active.sh(f"cd /dev/mapper; {commands}")
        san.luns.add(lun)
    until("the new LUNs to be reserved", san.is_reserved, PATIENCE_S, 2)


def removal(san: DataSan) -> None:
    """Takes the LUNs of `growth` out again."""
    steps = {
        4: "pvmove -i 1 /dev/mapper/lun4; vgreduce vg /dev/mapper/lun4",
        9: "mdadm /dev/md0 --remove /dev/mapper/lun9",
    }
    if not san.luns & steps.keys():
        growth(san)
    for lun in san.luns & steps.keys():
        san.active.sh(steps[lun])
        san.luns.remove(lun)
    until("the old LUNs to be released", san.is_reserved, PATIENCE_S, 2)


def write_marks(san: DataSan, node: Host, word: str, suffix: str = "") -> None:
    node.sh(f"yes {word} | head -c 65536 >/run/mark")
    for name in san.stacks:
        node.sh(f"dd if=/run/mark of=/srv/{name}/mark bs=64k conv=notrunc,fsync >/dev/null 2>&1 {suffix}")


def queued_marks(node: Host) -> int:
    return len(node.run("/usr/bin/pgrep -f '^dd if=/run/mark'", check=False).split())


@contextmanager
def queued_writes(san: DataSan) -> Iterator[None]:
    """Cuts the active node off during writes. Its paths return after the body, and then its LAN."""
    victim, survivor = san.active, san.standby
    write_marks(san, victim, "first")
    for path in PORTALS:
        victim.pull(path)
    san.set_lan(victim, False)
    write_marks(san, victim, "old", "&")
    san.until_writing_on(survivor)
    write_marks(san, survivor, "new")
    yield
    expect(queued_marks(victim) == len(san.stacks), "the writes are not queued")
    for path in PORTALS:
        victim.plug(path)
    until("the queued writes to end", lambda: not queued_marks(victim), PATIENCE_S, 3)
    san.set_lan(victim, True)


def check_marks(san: DataSan) -> None:
    san.until_writing_on(san.active)
    for name in san.stacks:
        words = san.active.sh(f"dd if=/srv/{name}/mark bs=64k iflag=direct 2>/dev/null | uniq")
        expect(words.split() == ["new"], f"the lost node has overwritten {name}: {words[:80]}")


def return_while_running(san: DataSan) -> None:
    with queued_writes(san):
        pass
    check_marks(san)


def return_while_restarting(san: DataSan) -> None:
    """With two nodes, a restart is the only move that the lost node can overlap."""
    with queued_writes(san):
        san.command("restart")
    check_marks(san)


def return_while_stopped(san: DataSan) -> None:
    with queued_writes(san):
        san.stop_groups()
        expect(san.is_reserved(), f"the stop has opened disks: {san.holders()}")
        name = next(iter(san.stacks))
        why = san.active.run(f"qctl why {name}", check=False)
        expect(f"qctl group release {name} --node {san.standby.name}" in why, why)
    until("the disks to be released", lambda: not san.holders(), PATIENCE_S, 2)
    san.command("start")
    until("the groups to start", lambda: not san.problems(), PATIENCE_S, 2)
    san.command("move", to=san.active.name)
    check_marks(san)


SCENARIOS: dict[str, Callable[[DataSan], None]] = {
    "move": move,
    "growth": growth,
    "return-while-stopped": return_while_stopped,
    "power-loss": power_loss,
    "lost-paths": lost_paths,
    "return-while-running": return_while_running,
    "return-while-restarting": return_while_restarting,
    "removal": removal,
    "standby-reboot": standby_reboot,
}
