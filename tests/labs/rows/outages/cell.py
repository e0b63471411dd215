"""Plays one cell: one fault on one node, its repair, and the verdicts."""

import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from matrix import judge
from matrix.checks import expect, say, until
from matrix.polling import Downtime

from rows.outages.applications import Application, place_of
from rows.outages.faults import FAULTS, HALF_DEAD_S, SABOTAGES, Scene
from rows.outages.limits import SABOTAGED, Cell, Outcome
from rows.outages.machine import Node
from rows.outages.operators import Operator
from rows.outages.sites import PATIENCE_S, Site

# A group that fails within five seconds of a move goes back, which is a rule of its own.
STEADY_S = 6
HEALING_S = 180


class Observation(NamedTuple):
    """What one application's client saw."""

    gaps: list[judge.Gap]
    downtime: Downtime
    is_down: bool
    unhealed: str | None


class Play:
    def __init__(self, cell: Cell, site: Site, has_operator: bool) -> None:
        self.cell, self.has_operator = cell, has_operator
        self.fault = SABOTAGES[cell.site] if cell in SABOTAGED else FAULTS[cell.fault]
        self.operators: dict[Application, Operator] = {}
        self.site, self.cluster, self.apps = site, site.cluster, site.apps
        self.pace = site.pace

    def prepare(self) -> Node:
        """Starts the groups on the right node, and returns the victim."""
        self.site.reset(is_active_owner=self.cell.role in ("standby", "active-owner"))
        owner = self.cluster.owner()
        member = self.cluster.other(owner)
        active, victim = {
            "active": (member, member),
            "standby": (owner, member),
            "owner": (member, owner),
            "active-owner": (owner, owner),
        }[self.cell.role]
        self.active = active
        self.site.create_groups(active)
        self.until_healthy()
        self.site.gather_on(active)
        self.until_healthy()
        expect(self.cluster.owner() is owner, "the owner has changed before the fault")
        for app in self.apps:
            is_there = place_of(self.cluster, app.group) is active
            expect(is_there, f"{app.group} has left {active.name} before the fault")
        say(f"{owner.name} owns the quorum, and the groups run on {active.name}")
        return victim

    def until_healthy(self) -> None:
        def is_steady() -> bool:
            return self.site.is_healthy_since(time.time() - STEADY_S)

        until("a healthy cluster before the fault", is_steady, PATIENCE_S, 0.5)

    def gaps(self, app: Application) -> list[judge.Gap]:
        return judge.gaps(app.client.attempts[:], self.began, time.time())

    def long_gaps(self, app: Application) -> list[judge.Gap]:
        return [gap for gap in self.gaps(app) if gap.seconds > self.pace.hiccup_s]

    def downtime(self, app: Application) -> Downtime:
        """A short freeze fails no request, but may be why one was slow."""
        seen = app.client.downtime(self.began)
        answered = (one for one in app.client.attempts[:] if one.node and one.ended > self.began)
        slowest_s = max((one.ended - one.sent for one in answered), default=0)
        return seen._replace(most=seen.most + slowest_s)

    def limit_s(self, app: Application) -> float:
        extra_s = app.extra_s.get(self.cell.fault, app.extra_s.get("*", 0))
        limit_s = self.fault.limit_s + extra_s + self.pace.extra_s
        if self.cell.role == "standby" and not self.operators:
            # No group has to stop or start.
            return min(limit_s, HALF_DEAD_S + self.pace.extra_s)
        limit_s += self.pace.moving_s
        if not (operator := self.operators.get(app)):
            return limit_s
        # docs/reference/failures.md: a failed move returns at once, but a start gets its restarts.
        starts = 4 if operator.has_interrupted and operator.target is None else 1
        # An operator's stop or move may cost as much again.
        return limit_s + max(limit_s, starts * self.fault.futile_start_s)

    @property
    def notice_s(self) -> float:
        return self.fault.notice_s + self.pace.extra_notice_s

    def is_decided(self, app: Application) -> bool:
        """Whether its client has been served for a while, or has waited too long."""
        gaps, since = self.long_gaps(app), time.time() - STEADY_S
        is_served = app.client.answer(since) and all(gap.end < since for gap in gaps)
        # A long gap continues until a false "healthy" would be evident.
        too_long_s = max(self.limit_s(app), self.notice_s) + STEADY_S
        too_long_s += app.unseen_s + app.reconnect_s
        return bool(is_served) or sum(gap.seconds for gap in gaps) > too_long_s

    def unhealed(self, app: Application) -> str | None:
        since = time.time() - STEADY_S
        if not app.client.answer(since):
            return "the client gets no answer"
        return judge.heals(self.site.reports, self.long_gaps(app), since)

    def healing_s(self) -> float:
        """While a node backs off, `status` gets more time, but an unserved client does not."""
        if self.cell in SABOTAGED:
            return 0
        reports = [one for node in self.site.reports.values() for one in node]
        said = (text for one in reports if one.time > self.began for text in one.problems)
        gave_way = any("and has given way" in text for text in said)
        is_served = all(one.client.answer(time.time() - HEALING_S) for one in self.apps)
        back_off_s = self.pace.back_off_s + 2 * STEADY_S
        return max(HEALING_S, back_off_s) if gave_way and is_served else HEALING_S

    def has_left(self, app: Application) -> str | None:
        """A needless failover could otherwise hide within the time limit."""
        may_move = self.fault.may_move_groups and self.cell.role != "standby"
        if may_move or place_of(self.cluster, app.group) is self.active:
            return None
        return f"it has left {self.active.name} without need"

    def history(self, app: Application, node: Node) -> list[dict[str, Any]]:
        return list(node.json(f"history {app.group}")["groups"][0]["entries"])

    def misplaced_address(self) -> str | None:
        script = "/sbin/ip -o -4 address show scope global"
        lines = {node.name: node.sh(script).splitlines() for node in self.cluster.nodes}
        return judge.one_holder({name: {one.split()[3] for one in lines[name]} for name in lines})

    def play(self) -> dict[str, Outcome]:
        self.victim = victim = self.prepare()
        bystander = self.cluster.other(victim)
        earlier = {one: self.history(one, bystander) for one in self.apps}
        if self.has_operator:
            targets = [node for node in self.cluster.nodes if node is not self.active]
            for app in self.apps:
                self.operators[app] = Operator(bystander, app.group, targets)
        self.began = time.time()
        with self.fault.harm(Scene(self.cluster, self.apps, victim)):
            say(f"{self.fault.title} on {victim.name}")
            pool = ThreadPoolExecutor()
            actions = [pool.submit(operator.act) for operator in self.operators.values()]
            time.sleep(max(self.pace.least_s, self.fault.least_s))
            while not (self.fault.is_brief or all(map(self.is_decided, self.apps))):
                time.sleep(0.5)
            for node in self.cluster.nodes:
                say(f"{node.name} says: {self.site.reports[node.name][-1].problems}")
        say("the fault is repaired")
        if not victim.is_on:
            self.cluster.power_on(victim)
        for action in actions:
            action.result()
        repaired_at = time.time()
        time.sleep(STEADY_S)
        while any(map(self.unhealed, self.apps)) and time.time() < repaired_at + self.healing_s():
            time.sleep(0.5)
        # To read the data and the history loads the nodes, which is no part of the fault.
        seen = {one: self.observe(one) for one in self.apps}
        return {one.group: self.outcome(one, seen[one], bystander, earlier[one]) for one in seen}

    def observe(self, app: Application) -> Observation:
        is_down = any(gap.end > time.time() - 1 for gap in self.long_gaps(app))
        return Observation(self.gaps(app), self.downtime(app), is_down, self.unhealed(app))

    def outcome(
        self, app: Application, seen: Observation, node: Node, earlier: list[dict[str, Any]]
    ) -> Outcome:
        gaps, operator = seen.gaps, self.operators.get(app)
        starts = {entry["start"] for entry in earlier}
        entries = [one for one in self.history(app, node) if one["start"] not in starts]
        unseen_s = app.unseen_s + (app.reconnect_s if entries or operator else 0)
        long_gaps = [gap for gap in gaps if gap.seconds > self.pace.hiccup_s]
        reports = self.site.reports
        verdicts = {
            "time": judge.returns_in_time(gaps, self.limit_s(app) + unseen_s),
            "status": judge.honest_status(long_gaps, reports, self.notice_s + unseen_s),
            "healing": seen.unhealed or self.misplaced_address(),
        }
        if any(entry["ongoing"] for entry in entries):
            verdicts["healing"] = "history has an outage that has not ended"
        if not seen.is_down:
            verdicts |= app.check_data()
        if operator:
            # `history` is not compared, because an operator's stop is no outage.
            verdicts["writes"] = verdicts.get("writes") or operator.lost_change()
        else:
            downtime = seen.downtime._replace(least=seen.downtime.least - unseen_s)
            verdicts["time"] = verdicts["time"] or self.has_left(app)
            verdicts["history"] = judge.true_history(entries, downtime, self.pace.hiccup_s)
        say(f"{app.group}: gaps " + " ".join(
            f"{gap.start - self.began:.1f}+{gap.seconds:.1f}" for gap in gaps[:20]
        ))
        failures = {name: text for name, text in verdicts.items() if text}
        acts = (operator.target is self.victim, operator.has_interrupted) if operator else ()
        return Outcome(sum(gap.seconds for gap in gaps), failures, *acts)
