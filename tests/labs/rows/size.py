"""Many nodes, each with a group of its own, lose machines, the disk, the network and all power."""

import os
import time

from matrix import network
from matrix.checks import expect, say
from matrix.rack import SETTLE_S, Rack, Racked
from matrix.rows import setup

DISK_PAUSE_S = 20
NETWORK_CUT_S = 0.8
# The owner needs the promise of a lost node for two minutes.
ABSENT_AFTER_S = 125
# Above the real-time priority of qctl's threads.
SWITCH_PRIORITY = 40


@setup()
def size_8(size: int = 8) -> Rack:
    (rack := Rack()).grow(size, has_workloads=True)
    time.sleep(SETTLE_S)
    return rack


@setup(heavy=True)
def size_64() -> Rack:
    return size_8.make(64)


def until_all_run(rack: Rack) -> None:
    now = time.monotonic()
    for group in rack.workloads:
        group.until_runs_after(now)


def power_off(victims: list[Racked]) -> None:
    """They all fall silent first, because switching many off takes a while."""
    for node in victims:
        node.freeze(True)
    for node in victims:
        node.power_off()


def lose(rack: Rack, victims: list[Racked]) -> None:
    """Checks that the victims' groups run again, and that no other group restarts."""
    for node, group in zip(rack.nodes, rack.workloads, strict=True):
        rack.move(group, node)
    until_all_run(rack)
    moved, began = [rack.workloads[node.number - 1] for node in victims], time.monotonic()
    power_off(victims)
    until_all_run(rack)
    # The other groups may have frozen in the meantime.
    until_all_run(rack)
    failover = max(group.longest_gap(began) for group in moved)
    pause = max(group.longest_pause(began) for group in rack.workloads if group not in moved)
    say(f"the lost groups ran again after {failover} s; the others paused for {pause} s")


def recover(rack: Rack, began: float) -> None:
    rack.power_on(*(node for node in rack.nodes if not node.is_on))
    time.sleep(SETTLE_S)
    until_all_run(rack)
    rack.heal()
    say(f"the longest gap was {max(group.longest_gap(began) for group in rack.workloads)} s")


@size_8.row()
@size_64.row(long=True)
def disk_pause_without_a_member(rack: Rack) -> None:
    """A member's group moves, and two minutes later all groups run through a pause of the disk."""
    owner = rack.owner()
    lose(rack, [node for node in rack.nodes if node is not owner][-1:])
    time.sleep(ABSENT_AFTER_S)
    began = time.monotonic()
    with rack.array.frozen():
        time.sleep(DISK_PAUSE_S)
    # A change completes only when the log can be written again.
    rack.owner().qctl("group set g1 description=paused --wait=60s")
    until_all_run(rack)
    pause = max(group.longest_pause(began) for group in rack.workloads)
    expect(pause < DISK_PAUSE_S / 2, f"groups were frozen for {pause} s while the disk paused")
    recover(rack, began)


@size_8.row(victims=["owner", "quarter"])
@size_64.row(victims=["owner", "quarter"], long=lambda variant: variant["victims"] != "quarter")
def power_loss(rack: Rack, victims: str) -> None:
    """If the owner is lost, also with the nodes that are next in line, only their groups move."""
    owner = rack.owner()
    line = sorted(rack.nodes, key=lambda node: node is not owner)
    lose(rack, line[: 1 if victims == "owner" else len(line) // 4])
    recover(rack, time.monotonic())


@size_8.row()
@size_64.row(long=True)
def network_cut(rack: Rack) -> None:
    """No group runs twice when every node suspects the owner at once."""
    isolation = "type bridge_slave isolated on", "type bridge_slave isolated off"
    began = time.monotonic()
    # The nodes' own priorities would starve this process, and so extend the cut by seconds.
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(SWITCH_PRIORITY))
    try:
        with network.changed({node.port("lan"): isolation for node in rack.nodes}):
            time.sleep(NETWORK_CUT_S)
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    say(f"the network was cut for {time.monotonic() - began:.2f} s")
    recover(rack, began)


@size_8.row()
@size_64.row(long=True)
def power_cycle(rack: Rack) -> None:
    """After all nodes have lost their power, every group runs again, and only once."""
    power_off(rack.nodes)
    recover(rack, time.monotonic())
