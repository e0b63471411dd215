"""What tests/labs/mirror-lab and tests/labs/mirror-guest-lab need beyond the harness: their subnet, and the rounds of power losses."""

import json
import os
import signal

from matrix import network
from matrix.checks import Failed, expect, install, run, say, until
from matrix.lab import WORK

__all__ = ["WORK", "Failed", "Play", "expect", "install", "is_isolated", "isolate", "run", "say", "until"]


def is_isolated():
    return os.environ.get("QCTL_LAB") == str(os.getpid())


def isolate():
    network.isolate()
    network.ip("address add 192.0.2.100/24 dev lan")
    signal.signal(signal.SIGTERM, lambda *_: expect(False, "the lab was terminated"))


class Play:
    """A replicated group `db` under load. A lab adds `qctl`, `take_power`, `boot` and `check`.

    `acknowledged` is a list of the times at which transactions were acknowledged.
    """

    pause = 0.2

    def __init__(self, nodes):
        self.nodes, self.on, self.acknowledged = nodes, set(nodes), []
        self.waits = {"primary": [], "standby": [], "standby that owns the cluster": []}

    def status(self, node=None):
        try:
            status = json.loads(self.qctl(node or min(self.on), "--json", "status", check=False))
        except ValueError:
            return {}
        return status if "groups" in status else {}

    def until_well(self):
        def well():
            status = self.status()
            if not status.get("groups"):
                # A loss of power may have taken the group out of this node's copy, until the owner has sent it again.
                return None
            if status.get("healthy") and status["seen_by"] != status["groups"][0]["node"]:
                # A node that has just booted shows the record from before, so the primary's node has the last word.
                status = self.status(status["groups"][0]["node"])
            is_well = status.get("healthy") and status.get("disks", {}).get("may_fail") != 0
            return is_well and any(copy["primary"] and copy["node"] == status["seen_by"] for copy in status["copies"]) and status

        self.until_writes()
        return until("a healthy cluster with all copies current", well, 240, self.pause)

    def until_writes(self):
        count = len(self.acknowledged)
        until("acknowledged writes", lambda: len(self.acknowledged) > count + 5, 180)

    def lose(self, *nodes):
        self.on -= set(nodes)
        self.take_power(*nodes)

    def bring(self, *nodes):
        self.boot(*nodes)
        self.on |= set(nodes)

    def lose_under_load(self, node, role):
        first = len(self.acknowledged) - 1
        self.lose(node)
        self.until_writes()
        self.until_writes()
        times = self.acknowledged[first:]
        self.waits[role].append(max(later - earlier for earlier, later in zip(times, times[1:])))
        self.check()
        return f"{node}, the {role}, lost its power: writes waited for {self.waits[role][-1]:.2f} s"

    def roles(self, status):
        primary = status["groups"][0]["node"]
        return primary, [node for node in self.nodes if node != primary]

    def primary(self, status):
        primary, _ = self.roles(status)
        text = self.lose_under_load(primary, "primary")
        self.bring(primary)
        return text

    def standby(self, status):
        standby = self.roles(status)[1][0]
        text = self.lose_under_load(standby, "standby that owns the cluster" if standby == status["owner"] else "standby")
        self.bring(standby)
        return text

    def everything(self, _):
        self.lose(*self.nodes)
        self.bring(*self.nodes)
        return "all nodes lost their power at once"

    def stale(self, status):
        """Only a copy that lacks acknowledged writes comes back, and must not be promoted."""
        primary, others = self.roles(status)
        self.lose_under_load(others[0], "standby that owns the cluster" if others[0] == status["owner"] else "standby")
        self.lose(*self.on)
        self.bring(others[0])

        def waits():
            groups = self.status().get("groups")
            return groups and "current cop" in groups[0]["why"] and groups[0]["why"]

        why = until("the group to wait for a current copy", waits, 180, self.pause)
        expect(primary in why.replace(",", " ").split(), f"db {why}")
        refusal = self.qctl(others[0], "group", "start", "db", "--from", others[0], check=False)
        expect("permanently lost" in refusal, f"a start from the stale copy is not refused: {refusal}")
        self.bring(*(set(self.nodes) - self.on))
        return f"only the stale copy on {others[0]} came back: db {why}"

    def refill(self, node):
        """Gives up a copy, which has to be waiting for that."""
        advice = f"qctl group refill db --on {node}"
        until(f"the copy on {node} to wait for a refill", lambda: advice in json.dumps(self.status()), pause=self.pause)
        plan = self.qctl(node, "group", "refill", "db", "--on", node, check=False)
        expect("add --yes" in plan, plan)
        self.qctl(node, "group", "refill", "db", "--on", node, "--yes")

    def move(self, status):
        to = self.roles(status)[1][-1]
        self.qctl(to, "group", "move", "db", to)
        return f"db moved to {to}"

    def rounds(self, plays, count):
        if chosen := os.environ.get("PLAYS"):
            plays = [getattr(self, name, None) or getattr(self.admin, name) for name in chosen.split()]
        status = self.until_well()
        for number in range(count):
            text = plays[number % len(plays)](status)
            status = self.until_well()
            self.check()
            say(text)
        for role, waits in self.waits.items():
            if waits:
                say(f"loss of the {role}, {len(waits)} times: writes waited for a median of "
                    f"{sorted(waits)[len(waits) // 2]:.2f} s, and at most {max(waits):.2f} s")
        say(f"{len(self.acknowledged)} acknowledged transactions, none lost")
