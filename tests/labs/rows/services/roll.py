"""Rolling reboots under a database's load, while the owner loses its power at random moments.

Every acknowledged commit must exist afterwards, and no two nodes may have their turn at once.
"""

import time
from collections.abc import Iterable
from pathlib import Path

from matrix.checks import expect, guarantee, say
from matrix.lab import WORK, lab
from matrix.machine import Document
from matrix.rows import setup
from rows.services.hosts import prints, script
from rows.services.rolling_cluster import RollingCluster

SETTLE_S = 4
BEGAN, ENDED = WORK / "began", WORK / "ended"
PATCH = "sleep 3"
UPGRADE = """
    cp /usr/bin/qctl /usr/bin/qctl.new; mv /usr/bin/qctl.new /usr/bin/qctl
    systemctl daemon-reexec
    systemctl restart qctl
    [ "/proc/$(systemctl show --value --property MainPID qctl)/exe" -ef /usr/bin/qctl ]
    # As needrestart would. The unit must refuse.
    if systemctl restart --no-block "$(ps -o unit= $$)"; then exit 1; fi
    [ "$QCTL_NODE" != b ] || touch /run/reboot-required
    echo 'qctl is upgraded'
"""


@setup(packages=["postgresql"], after=RollingCluster.end, quorum=["hosted", "witness"])
def roll(quorum: str) -> RollingCluster:
    return RollingCluster(quorum)


def has_witness(variant: Document) -> bool:
    return bool(variant["quorum"] == "witness")


def names(log: Path) -> list[str]:
    return log.read_text().split()


def start(scene: RollingCluster, command: str, reboot: str = "--reboot") -> None:
    scene.begin(lab.random.choice(scene.nodes))
    for log in BEGAN, ENDED:
        log.write_text("")
    note = "echo $QCTL_NODE >>{}".format
    program = script("patch", "set -e", note(BEGAN), command, note(ENDED))
    options = f"--detach --settle {SETTLE_S}s --check 'systemctl is-active qctl' {reboot}"
    scene.owner.qctl(f"roll start {options} -- {program}")


def complete(scene: RollingCluster) -> None:
    """Completes a roll after a power cut, with one retry if it has halted."""
    scene.until_stopped("finished", "halted")
    if scene.roll["state"] == "halted":
        say(f"halted: {scene.roll['halted']}")
        scene.until_redundant()
        scene.until_stopped("halted")
        began = names(BEGAN)
        guarantee(len(began) == len(set(began)), f"a command ran again without a retry: {began}")
        scene.owner.qctl("roll retry")
        scene.until_stopped("finished")


def expect_each_once(scene: RollingCluster, **deeds: Iterable[str]) -> None:
    for deed, found in deeds.items():
        expect(sorted(found) == [node.name for node in scene.nodes], f"{deed}: {found}")


def until_halted(scene: RollingCluster, reason: str) -> None:
    scene.until_roll(reason, lambda: reason in (scene.roll.get("halted") or ""))


@roll.row()
def undisturbed(scene: RollingCluster) -> None:
    """Each node runs the command once and reboots once, and no wait is longer than a failover."""
    start(scene, PATCH)
    scene.until_stopped("finished")
    expect_each_once(scene, began=names(BEGAN), ended=names(ENDED), rebooted=scene.rebooted)
    scene.expect_at_most_one_failover()


@roll.row(long=has_witness)
def upgrade(scene: RollingCluster) -> None:
    """The command can replace and restart qctl, and only the node that asks for it reboots."""
    start(scene, UPGRADE, "--reboot=if-needed")
    scene.until_stopped("finished")
    expect_each_once(scene, began=names(BEGAN), ended=names(ENDED))
    expect(scene.rebooted == ["b"], f"rebooted: {scene.rebooted}")
    prints(scene.nodes[0], "journalctl --merge -t qctl-roll", "qctl is upgraded")
    scene.expect_at_most_one_failover()


@roll.row(long=has_witness)
def interrupted(scene: RollingCluster) -> None:
    """A command that is killed, or whose node loses its power, halts the roll without a reboot."""
    start(scene, "sleep infinity")
    node = scene.until_stage(0, "run")
    scene.until("the command", lambda: len(names(BEGAN)) == 1)
    node.sh("systemctl kill 'qctl-roll-*'")
    until_halted(scene, "killed by signal 15")
    scene.owner.qctl("roll retry")
    scene.until("the command's second run", lambda: len(names(BEGAN)) == 2)
    node.power_off()
    scene.cluster.power_on(node)
    until_halted(scene, "interrupted: the machine went down")
    expect(names(BEGAN) == [node.name] * 2, f"began: {names(BEGAN)}")
    expect(not scene.rebooted, f"rebooted: {scene.rebooted}")
    scene.owner.qctl("roll cancel")


@roll.row()
def between_turns(scene: RollingCluster) -> None:
    """The loss of the owner between two turns costs one failover, and no command runs twice."""
    start(scene, PATCH)
    scene.until_stage(lab.random.randrange(len(scene.nodes) - 1), "return")
    scene.until_redundant()
    # From the node's return, through the failback, until the next turn begins.
    victim = scene.cut_owner_within(SETTLE_S + 6, "drain", "run")
    scene.until_writes()
    scene.cluster.power_on(victim)
    complete(scene)
    expect_each_once(scene, began=names(BEGAN), ended=names(ENDED))
    scene.expect_at_most_one_failover()


@roll.row()
def during_reboot(scene: RollingCluster) -> None:
    """The loss of the owner during a reboot halts the roll, and the database returns."""
    start(scene, PATCH)
    scene.stays_off = working = scene.until_stage(lab.random.randrange(len(scene.nodes)), "run")
    scene.until_roll("the reboot", lambda: scene.in_stage("reboot"))
    victim, began = scene.cut_owner_within(3), names(BEGAN)
    scene.until(f"{working.name} to be off", lambda: not working.is_on)
    scene.stays_off = None
    first, second = lab.random.sample([victim, working], 2)
    say(f"{first.name} returns first")
    scene.cluster.power_on(first)
    if first is victim or len(scene.nodes) > 2:
        scene.until_writes()
    else:
        # The only current copy may be the victim's.
        scene.until("an owner", scene.find_owner)
    scene.cluster.power_on(second)
    scene.until_writes()
    scene.until_redundant()
    scene.until_stopped("halted")
    guarantee(names(BEGAN) == began, "another node began before the retry")
    complete(scene)
    expect_each_once(scene, began=names(BEGAN), ended=names(ENDED), rebooted=scene.rebooted)


@roll.row(long=has_witness)
def any_time(scene: RollingCluster) -> None:
    """Whenever the owner is lost, at most one retry completes the command on every node."""
    start(scene, PATCH)
    victim = scene.cut_owner_within(20 * len(scene.nodes))
    end = time.monotonic() + lab.random.uniform(0, 10)
    scene.until("the power's return", lambda: time.monotonic() > end)
    scene.cluster.power_on(victim)
    scene.until_writes()
    complete(scene)
    expect_each_once(scene, ended=set(names(ENDED)))
