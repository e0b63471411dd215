"""The replicated group `db` under load, whatever replicates it."""

import json
from abc import ABC, abstractmethod
from collections.abc import Callable
from re import escape
from typing import Generic

from matrix.checks import expect, find, until
from matrix.cluster import Cluster, M
from matrix.machine import Document, Machine


class Replicated(ABC, Generic[M]):
    # Between two looks at the status.
    pause_s = 0.2

    def __init__(self, cluster: Cluster[M]) -> None:
        self.cluster, self.nodes = cluster, cluster.nodes

    @abstractmethod
    def writes(self) -> int:
        """Returns how many writes were acknowledged."""

    @abstractmethod
    def check(self) -> None:
        """Fails if an acknowledged write is lost."""

    @abstractmethod
    def mark(self) -> Callable[[], None]:
        """Returns a function that excuses the loss of what is acknowledged after this call."""

    def until(self, what: str, look: Callable[[], object]) -> None:
        until(what, look, self.cluster.patience_s, self.pause_s)

    def group(self, verb: str, options: str = "") -> str:
        return self.cluster.qctl(f"group {verb} db {options}")

    def try_group(self, verb: str, options: str = "") -> str:
        """Returns all that the command prints, whatever its exit code."""
        return self.cluster.running()[0].output(f"group {verb} db {options}")

    def copies(self, seen_by: Machine | None = None) -> list[Document]:
        return list((seen_by or self.cluster.running()[0]).api.request("/copies").get("items", []))

    def copy_on(self, node: Machine, seen_by: Machine | None = None) -> Document:
        return next((copy for copy in self.copies(seen_by) if copy["node"] == node.name), {})

    def status(self, seen_by: Machine | None = None) -> str:
        """Returns what `qctl status` would show, as JSON."""
        return json.dumps([(seen_by or self.cluster).status(), self.copies(seen_by)])

    def until_said(self, text: str, about: Machine | None = None) -> None:
        """Waits until the status, or its part about one node's copy, has the text."""
        part = self.status if about is None else lambda: json.dumps(self.copy_on(about))
        self.until("the status to say it", lambda: find(escape(text), part()))

    def until_refused(self, text: str) -> None:
        self.until("a refusal", lambda: find(escape(text), json.dumps(self.cluster.group("db"))))

    def until_primary(self, node: Machine) -> None:
        self.until(f"a primary on {node.name}", lambda: self.copy_on(node).get("primary"))

    def until_writes(self) -> None:
        count = self.writes()
        until("acknowledged writes", lambda: self.writes() > count + 5, 180)

    def healthy_primary(self) -> M:
        # A loss of power may take the group out of a node's copy of the configuration for a while.
        name = self.cluster.group("db").get("node")
        primary = next((node for node in self.cluster.running() if node.name == name), None)
        # A node that has just booted shows an old record, so the primary's node has the last word.
        for node in self.cluster.running()[0], primary:
            status = node.status() if node else {}
            expect(status.get("healthy"), f"the problems are {status.get('problems')}")
        expect(status.get("disks", {}).get("may_fail") != 0, "no disk may fail")
        primaries = [copy["node"] for copy in self.copies(primary) if copy["primary"]]
        expect(name in primaries, f"{name} has no primary")
        return self.cluster.named(str(name))

    def well(self) -> list[M]:
        """Waits for writes and health, and checks the data. Returns the nodes, primary first."""
        self.until_writes()
        primary = until("current copies", self.healthy_primary, 240, self.pause_s)
        self.check()
        return [primary, *(node for node in self.nodes if node is not primary)]

    def lose(self, *machines: Machine) -> None:
        """The machines lose their power at the same moment."""
        for machine in machines:
            machine.freeze(True)
        for machine in machines:
            machine.power_off()

    def bring(self, *machines: Machine) -> None:
        """Switches these machines on, or else all that are off."""
        off = (one for one in self.cluster.members() if not one.is_on)
        self.cluster.power_on(*(machines or off))

    def go_on_without(self, node: Machine) -> None:
        self.lose(node)
        self.until_writes()
        self.check()

    def survive(self, node: Machine) -> None:
        self.go_on_without(node)
        self.bring(node)

    def refill(self, node: Machine) -> None:
        """Gives up a copy, which must be waiting for that."""
        self.until_said(f"qctl group refill db --on {node.name}")
        node.refuses(f"group refill db --on {node.name}", "add --yes")
        node.qctl(f"group refill db --on {node.name} --yes")
