"""A lock service in Python under `qctl elect` on three hosts.

Clients acquire, read and release locks, and settle each write whose outcome they do not know.
"""

import json
import os
import random
import signal
import socket
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, islice, pairwise
from pathlib import Path
from typing import Any

from matrix.checks import expect, guarantee, say, until
from matrix.lab import WORK, lab
from matrix.rows import setup
from rows.elections.lock_history import Operation, first_violation
from rows.elections.lock_nodes import Journal, Node
from rows.elections.relayed_target import Target, in_background

SIGNALS = {
    "stop-program": (signal.SIGSTOP, ["program"]),
    "stop-qctl": (signal.SIGSTOP, ["qctl"]),
    "stop-qctl-and-keeper": (signal.SIGSTOP, ["keeper", "qctl"]),
    "kill-program": (signal.SIGKILL, ["program"]),
    "kill-qctl": (signal.SIGKILL, ["qctl"]),
    "kill-keeper": (signal.SIGKILL, ["keeper"]),
    "terminate-qctl": (signal.SIGTERM, ["qctl"]),
}
OUTAGES = ["cut-path", "cut-both", "cut-both-and-stop-program", "pause-disk", "restart-disk"]
FAULTS = [*SIGNALS, *OUTAGES, "hand-over"]
# From less than a command's timeout to more than a takeover and the health timeout.
DURATIONS_S = (0.1, 0.5, 0.9, 1.5, 3.0)
# A signal, a lost lead, a command that has been ended, or a disk that is unreachable at the start.
EXITS = {-signal.SIGKILL, 106, 128 + signal.SIGKILL, 128 + signal.SIGTERM, 2, 15, 33, 35}
LOCKS = ("a", "b")
CLIENTS = 4
PATIENCE_S = 90


class Clients:
    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.history: dict[str, list[Operation]] = {lock: [] for lock in LOCKS}
        self.counts = Counter[str]()
        self.is_ending = threading.Event()
        self.finished: list[int] = []

    def writes(self) -> int:
        return self.counts["written"]

    def ask(self, node: int, request: dict[str, object]) -> dict[str, Any]:
        """Waits for the reply, or for the death of the service."""
        service = self.journal.service_of(node) or {}
        try:
            # The port of a dead service may belong to another process by now.
            os.kill(service["pid"], 0)
            connection = socket.create_connection(("127.0.0.1", service["port"]))
        except (KeyError, OSError):
            return {"event": "error", "code": "not-sent"}
        with connection, suppress(OSError, ValueError):
            connection.sendall(json.dumps(request).encode() + b"\n")
            return dict(json.loads(connection.makefile().readline()))
        return {"event": "error", "code": "no-reply"}

    def settle(self, lock: str, term: int, dice: random.Random) -> dict[str, Any]:
        while True:
            reply = self.ask(dice.randint(1, 3), {"op": "settle", "term": term, "lock": lock})
            if reply["event"] == "value":
                return reply
            time.sleep(0.05)

    def perform(self, op: str, lock: str, owner: str, dice: random.Random) -> bool:
        """Records one operation, and returns whether it has changed the lock."""
        leader = self.journal.last_leader() or {"node": 1, "term": 0}
        began, term = time.monotonic(), leader["term"]
        reply = self.ask(leader["node"], {"op": op, "lock": lock, "owner": owner, "term": term})
        outcome, revision = reply.get("code", reply["event"]), reply.get("revision", 0)
        is_stored: bool = outcome == "written"
        if op != "read" and outcome in ("unknown-outcome", "no-reply"):
            # Only this client writes or removes its name.
            settled = self.settle(lock, term, dice)
            is_stored = (settled["value"] == owner) == (op == "acquire")
            revision = settled["revision"] if op == "acquire" else 0
            outcome += ", stored" if is_stored else ", not stored"
        self.counts[outcome] += 1
        if is_stored:
            found, left = (None, owner) if op == "acquire" else (owner, None)
        elif outcome in ("value", "conflict"):
            found = left = reply["value"]
            # Nobody else may have released this client's lock.
            guarantee(op != "release", f"{owner} has lost its lock: {reply}")
        else:
            time.sleep(0.05)
            return False
        self.history[lock].append(Operation(began, time.monotonic(), found, left, revision))
        return is_stored

    def run(self, number: int, dice: random.Random) -> None:
        for serial in count():
            if self.is_ending.wait(0.005):
                break
            lock, owner = dice.choice(LOCKS), f"{number}.{serial}"
            if self.perform(dice.choice(("acquire", "read")), lock, owner, dice):
                while not self.perform("release", lock, owner, dice):
                    pass
        self.finished.append(number)


@contextmanager
def signalled(pids: list[int], number: signal.Signals) -> Iterator[None]:
    """Sends a signal, and undoes a SIGSTOP afterwards, even if the IDs have been reused."""
    with ExitStack() as stack:
        for pid in pids:
            with suppress(ProcessLookupError):
                handle = os.pidfd_open(pid)
                stack.callback(os.close, handle)
                stack.enter_context(suppress(ProcessLookupError))
                if number == signal.SIGSTOP:
                    stack.callback(signal.pidfd_send_signal, handle, signal.SIGCONT)
                signal.pidfd_send_signal(handle, number)
        yield


def processes_of(node: Node, journal: Journal) -> dict[str, int] | None:
    """Returns the node's processes, once its present `qctl` has started the service."""
    service, qctl = journal.service_of(node.number), node.process.pid
    with suppress(OSError):
        if service:
            stat = Path(f"/proc/{service['keeper']}/stat").read_text()
            if int(stat.rpartition(") ")[2].split()[1]) == qctl:
                return {"program": service["pid"], "keeper": service["keeper"], "qctl": qctl}
    return None


def inject(fault: str, span: float, victim: Node, target: Target, journal: Journal) -> None:
    pids = until("the node's service", lambda: processes_of(victim, journal), PATIENCE_S)
    with ExitStack() as stack:
        if fault in SIGNALS:
            number, names = SIGNALS[fault]
            stack.enter_context(signalled([pids[name] for name in names], number))
        elif fault == "pause-disk":
            stack.enter_context(signalled([target.process.pid], signal.SIGSTOP))
        elif fault == "restart-disk":
            target.kill()
            stack.callback(target.start)
        elif fault == "hand-over":
            # It is refused on a node that does not lead.
            command = [target.qctl, "disk", "hand-over", victim.disk]
            subprocess.run(command, env=victim.environment, capture_output=True, check=False)
        else:
            for relay in victim.relays[: 1 if fault == "cut-path" else 2]:
                relay.is_up.clear()
                stack.callback(relay.is_up.set)
            if fault == "cut-both-and-stop-program":
                stack.enter_context(signalled([pids["program"]], signal.SIGSTOP))
        time.sleep(span)


def check_leaders(journal: Journal) -> None:
    elected = sorted(journal.of("elected"), key=lambda one: float(one["at"]))
    for one in elected:
        guarantee(not one["beside"], f"two leaders: {one}")
    for old, new in pairwise(elected):
        guarantee(new["term"] > old["term"], f"the term has not risen: {old}, {new}")


def check_history(lock: str, history: list[Operation]) -> None:
    violation = first_violation(history)
    guarantee(not violation, f"the history of lock {lock} is not linearizable at {violation}")
    # The same history with one stale read shows that the check can fail.
    first, end = next(one for one in history if one.left), max(one.ended for one in history)
    stale = Operation(end + 1, end + 2, first.left, first.left, 0)
    expect(first_violation([*history, stale]) == stale, "the check has accepted a stale read")


def wait_for_progress(clients: Clients, nodes: list[Node]) -> None:
    before = clients.writes()
    until("further writes", lambda: clients.writes() > before + 2 * CLIENTS, PATIENCE_S)
    check_leaders(clients.journal)
    for node in nodes:
        expect(set(node.exits) <= EXITS, f"node {node.number} has exited with {node.exits}")


@setup()
def lock_service() -> Target:
    target = Target(str(lab.program), WORK)
    lab.cleanup.callback(target.kill)
    return target


@lock_service.row()
def random_faults(target: Target) -> None:
    """No program is elected beside a leader, the terms rise, and each lock stays linearizable."""
    nodes, journal, dice = [], Journal(WORK), lab.random
    for number in (1, 2, 3):
        nodes.append(Node(number, target, WORK, ["--profile=default", "--health-timeout=1s"]))
        lab.cleanup.callback(nodes[-1].end)
    clients = Clients(journal)
    for number in range(CLIENTS):
        in_background(clients.run, number, random.Random(dice.random()))
    wait_for_progress(clients, nodes)
    for number, fault in enumerate(islice(lab.draws(FAULTS), lab.rounds(3 * len(FAULTS), 200))):
        span, anybody, hits_leader = dice.choice(DURATIONS_S), dice.choice(nodes), dice.random()
        leader = until("a leader", journal.last_leader)
        victim = nodes[leader["node"] - 1] if hits_leader < 0.85 else anybody
        say(f"{number}: {fault} on node {victim.number} for {span} s, in term {leader['term']}")
        inject(fault, span, victim, target, journal)
        wait_for_progress(clients, nodes)
    clients.is_ending.set()
    until("the clients to finish", lambda: len(clients.finished) == CLIENTS, PATIENCE_S)
    check_leaders(journal)
    for lock, history in clients.history.items():
        check_history(lock, history)
    target.read_log("verify")
    exits = Counter(code for node in nodes for code in node.exits)
    say(f"outcomes: {dict(clients.counts)}")
    say(f"{len(journal.of('resigned'))} resignations after a loss; exits of qctl: {dict(exits)}")
    operations, terms = sum(map(len, clients.history.values())), len(journal.of("elected"))
    say(f"{terms} terms, {operations} linearizable operations")
