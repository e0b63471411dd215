"""A path of the user-space initiator drops all packets, and then a node loses its power.

The rows print by how much that delays changes and the failover, and never fail on a figure.
"""

import json
import time
from contextlib import ExitStack

from matrix.api import Ledger
from matrix.checks import expect, say, until
from matrix.cluster import FABRICS, build
from matrix.namespace import Namespace
from matrix.rows import setup

PATIENCE_S = 30
# More than a lease, so that a lease that is not renewed shows as a frozen group.
LONG_S = 3
# The role that loses its power, and the roles whose path is silent.
CASES = {
    "owner": ("member", ["owner"]),
    "successor": ("owner", ["member"]),
    "both": ("owner", ["owner", "member"]),
}


def freezes(node: Namespace) -> int:
    lines = node.qctl("--json events").splitlines()
    return sum(json.loads(line)["kind"] == "group-frozen" for line in lines)


class Pair:
    """Two nodes with the default times, each with a group of its own."""

    def __init__(self) -> None:
        self.cluster = cluster = build(Namespace, "multipath", "ab")
        cluster.patience_s = PATIENCE_S
        cluster.form()
        self.groups = {node: cluster.add_workload(f"on-{node.name}") for node in cluster.nodes}
        self.ledger = Ledger(0.03, PATIENCE_S)

    def play(self, lost_role: str, silent_roles: list[str], fabric: str, is_sudden: bool) -> None:
        cluster, ledger = self.cluster, self.ledger
        for node, group in self.groups.items():
            cluster.move(group, node)
        roles = {"owner": cluster.owner(), "member": cluster.member()}
        victim, survivor = roles[lost_role], cluster.other(roles[lost_role])
        moving, staying = self.groups[victim], self.groups[survivor]
        frozen_before, began, waits_s = freezes(survivor), time.monotonic(), []
        with ExitStack() as cuts:
            with ExitStack() as changes:
                if not is_sudden:
                    changes.enter_context(ledger.writing(survivor.api))
                    waits_s = ledger.waits_s
                for role in silent_roles:
                    cuts.enter_context(roles[role].silenced(fabric))
                time.sleep(0 if is_sudden else LONG_S)
            lost = time.monotonic()
            victim.power_off()
            until("a failover", lambda: moving.last().node == survivor.name, PATIENCE_S)
            with ledger.writing(survivor.api):
                staying.until_runs_after(time.monotonic())
            ledger.check(survivor.api)
        started = next(new.time for _, new in moving.steps(lost) if new.node == survivor.name)
        gap_s = staying.longest_pause(began)
        expect(freezes(survivor) == frozen_before, f"{staying.name} was frozen for {gap_s} s")
        change_s = max(waits_s + ledger.waits_s)
        say(f"slowest change {change_s:.2f} s, failover {started - lost:.2f} s, gap {gap_s:.2f} s")
        cluster.heal()


@setup()
def portals() -> Pair:
    return Pair()


@portals.row(role=["member", "owner"])
def control(pair: Pair, role: str) -> None:
    """A loss of power with both paths working gives the figures to compare with."""
    pair.play(role, [], FABRICS[0], is_sudden=False)


# The fabrics alternate, so that a log that stays on the surviving path loses that one next.
@portals.row(whose=CASES, when=["earlier", "together"], fabric=FABRICS)
def silent_path(pair: Pair, whose: str, when: str, fabric: str) -> None:
    """A failover with a silent path loses no change, and does not freeze the survivor's group."""
    pair.play(*CASES[whose], fabric, is_sudden=when == "together")
