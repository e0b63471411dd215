"""Groups with an address and a client, on three nodes with hosted disks and the default times."""

import itertools
import time
from collections.abc import Iterator
from contextlib import contextmanager

from matrix.checks import expect, say, until
from matrix.cluster import Cluster, build
from matrix.machine import Document
from matrix.namespace import Namespace
from matrix.polling import Attempt, Client, describe, is_true
from matrix.rows import setup
from rows.recovery.servers import nginx

# A group that fails within five seconds of a move goes back, which is a rule of its own.
SETTLE_S = 6
# The node on which a group comes back records the outage a moment later.
RECORDING_S = 10
NUMBERS = itertools.count()


@setup(packages=["nginx", "haproxy", "curl"])
def recovery() -> Cluster[Namespace]:
    cluster = build(Namespace, "hosted")
    cluster.patience_s = 170
    cluster.form()
    return cluster


class Watched:
    """A group's client."""

    def __init__(self, cluster: Cluster[Namespace], name: str, address: str, port: int) -> None:
        self.cluster, self.name, self.client = cluster, name, Client(address, port)

    def answer(self, since: float, other_than: str = "") -> Attempt:
        what = f"an answer of {self.name}, but not from '{other_than}'"
        return until(what, lambda: self.client.answer(since, other_than), self.cluster.patience_s)

    def host(self) -> Namespace:
        """Waits until the client is served, and returns the node that serves it."""
        return self.cluster.named(self.answer(time.time()).node)

    def place(self, node: Namespace) -> None:
        if self.host() is not node:
            node.qctl(f"group move {self.name} {node.name}")
            expect(self.host() is node, f"{self.name} has not moved to {node.name}")

    def history(self) -> list[Document]:
        return list(self.host().json(f"history {self.name}")["groups"][0]["entries"])

    @contextmanager
    def outage(self, needs_entry: bool = True) -> Iterator[float]:
        """Yields its start. Afterwards the client must be served, and history must agree."""
        time.sleep(SETTLE_S)
        earlier = {entry["start"] for entry in self.history()}
        yield (began := time.time())
        self.host()
        end = time.monotonic() + RECORDING_S
        while True:
            entries = [entry for entry in self.history() if entry["start"] not in earlier]
            is_recorded = bool(entries) and not any(entry["ongoing"] for entry in entries)
            if is_recorded or time.monotonic() > end:
                break
            time.sleep(0.5)
        seen = self.client.downtime(began)
        say(f"the client saw {seen.seconds:.2f} s; history says {describe(entries)}")
        agrees = is_recorded and is_true(entries, seen) if entries else not needs_entry
        expect(agrees, f"history does not agree with the client's {seen}")


class Web(Watched):
    """A group with nginx and a health check."""

    def __init__(
        self, cluster: Cluster[Namespace], name: str, node: Namespace, settings: str = ""
    ) -> None:
        """The settings are those of its nginx."""
        number = next(NUMBERS)
        address, port = f"10.0.0.{50 + number}", 8080 + number
        super().__init__(cluster, name, address, port)
        self.server, self.url = nginx(name, cluster.nodes, port), f"http://{address}:{port}/"
        options = f"--prefer {node.name} --address {address}/24 --check http://127.0.0.1:{port}/"
        node.qctl(f"group create {name} {options} -- {self.server.program}")
        if settings:
            # A resource that is changed while it runs does not fail over in its first minute.
            node.qctl(f"group stop {name}")
            node.qctl(f"resource set {name}.service {settings}")
            node.qctl(f"group start {name}")
        expect(self.host() is node, f"{name} has not started on {node.name}")
