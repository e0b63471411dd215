"""Three copies of the example `job_queue`, whose output shows every commit.

Before a power cut, the relays hold all flushes back, so the followers can read writes that the cut
then undoes.
"""

import json
import os
import re
import signal
import socket
import time
from datetime import datetime
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

from matrix.checks import expect, guarantee, say, until
from matrix.lab import WORK, lab
from matrix.rows import setup
from rows.elections.relayed_target import Host, Target

FAULTS = ("kill", "pause", "cut-path", "cut-both", "hand-over", "power-cut", "fill")
PATIENCE_S = 90
# From less than a command's timeout to more than a takeover.
DURATIONS_S = (0.1, 0.4, 0.8, 1.3, 2.5)


class Value(NamedTuple):
    term: int
    number: int
    node: int


def values(printed: str, node: int) -> list[Value]:
    lines = re.findall(r"\n(\d+) in term (\d+):", f"\n{printed}")
    return [Value(int(term), int(number), node) for number, term in lines]


class Node(Host):
    def __init__(self, number: int, target: Target) -> None:
        super().__init__(number, target, WORK)
        self.command = [str(lab.examples / "job_queue"), self.disk, str(number), "1"]
        self.start()
        lab.cleanup.callback(self.kill)

    def has_opened_disk(self) -> bool:
        files = Path(self.environment["QCTL_HOST_FILES"])
        return any(files.glob(f"run/electing-{self.process.pid}-*"))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def values(self, last_bytes: int = 0) -> list[Value]:
        # The first line may be cut.
        return values(self.printed()[-last_bytes:].partition("\n")[2], self.number)

    def restart(self) -> None:
        self.kill()
        self.start()
        until("the node to contend", self.has_opened_disk, PATIENCE_S)

    def printed(self) -> str:
        return "\n" + self.output.read_text()


def newest(nodes: list[Node]) -> Value:
    for node in nodes:
        is_alive = node.process.poll() is None
        guarantee(is_alive, f"node {node.number} has exited: {node.printed()[-1000:]}")
    return max((one for node in nodes for one in node.values(4096)), default=Value(0, 0, 0))


def wait_for_progress(nodes: list[Node]) -> None:
    before = newest(nodes)
    until("new values", lambda: newest(nodes).number > before.number + 2, PATIENCE_S)


def find(pattern: str, nodes: list[Node]) -> list[tuple[str, ...]]:
    text = "".join(node.printed() for node in nodes)
    return [match.groups() for match in re.finditer(rf"\n{pattern}(?=\n)", text)]


def order(line: str, reply: str, nodes: list[Node]) -> None:
    """Gives an order to the leader, and to each successor until one of them replies."""
    before, asked = len(find(reply, nodes)), set[int]()

    def is_done() -> bool:
        leader = newest(nodes)
        if len(find(reply, nodes)) > before:
            return True
        if leader.term not in asked:
            asked.add(leader.term)
            os.write(nodes[leader.node - 1].keyboard, f"{line}\n".encode())
        return False

    until(f"the reply to {line}", is_done, PATIENCE_S)


def inject(fault: str, target: Target, nodes: list[Node]) -> None:
    dice = lab.random
    before, anybody, span = newest(nodes), dice.choice(nodes), dice.choice(DURATIONS_S)
    leader = nodes[before.node - 1]
    victim = leader if dice.random() < 0.8 else anybody
    if fault == "kill":
        victim.kill()
        time.sleep(span)
        victim.restart()
    elif fault == "power-cut":
        target.is_doomed = True
        until("a write", lambda: target.durable, PATIENCE_S)
        time.sleep(span)
        for node in nodes:
            node.kill()
        target.lose_cache()
        for node in nodes:
            node.restart()
    elif fault == "fill":
        order("fill", "full: .*", nodes)
    elif fault == "pause":
        victim.process.send_signal(signal.SIGSTOP)
        time.sleep(span)
        victim.process.send_signal(signal.SIGCONT)
    elif fault == "hand-over":
        os.write(leader.keyboard, b"resign\n")
        wait_for_term(nodes, before.term)
    else:
        relays = dice.sample(victim.relays, 1 if fault == "cut-path" else 2)
        for relay in relays:
            relay.is_up.clear()
        time.sleep(span)
        if fault == "cut-path":
            wait_for_progress(nodes)
        for relay in relays:
            relay.is_up.set()


def check_values(values: list[Value]) -> None:
    expect(values, "nothing was committed")
    for old, new in pairwise(sorted(values)):
        guarantee(new.number > old.number, f"a value was lost or repeated: {old}, {new}")
        guarantee(new.term > old.term or new.node == old.node, f"two leaders: {old}, {new}")
        # Each term can end with one commit that is durable but not acknowledged.
        skipped = new.number - old.number - 1
        guarantee(skipped <= new.term - old.term, f"a commit was applied twice: {old}, {new}")


def check_jobs(nodes: list[Node]) -> int:
    added = {job for (job,) in find(r"\d+ in term \d+: (?:put|push) (.+)", nodes)}
    taken = [job for (job,) in find(r"\d+ in term \d+: take (.+)", nodes)]
    inherited = {job for (job,) in find(r"term \d+ began after job (.+)", nodes)}
    guarantee(len(set(taken)) == len(taken), "a job was taken twice")
    lost = added - set(taken) - inherited
    guarantee(not lost, f"jobs were lost: {lost}")
    return len(added)


def check_followers(nodes: list[Node], values: list[Value]) -> int:
    terms = {value.number: value.term for value in values}
    seen = find(r"saw (\d+) of term (\d+)", nodes)
    for number, term in seen:
        kept = terms.setdefault(int(number), int(term))
        guarantee(kept == int(term), f"a follower saw the lost record {number} of term {term}")
    leaders = {str(value.term): str(value.node) for value in values}
    for term, node in find(r"term (\d+) is served at node(\d).*", nodes):
        expect(leaders.get(term, node) == node, f"a follower named node {node} for term {term}")
    errors = find("cannot follow: (?!Unavailable)(.*)", nodes)
    expect(not errors, f"a follower failed: {errors}")
    return len(seen)


def check_history(target: Target, nodes: list[Node]) -> None:
    """Changes the owner ten times, and compares each new term with what the nodes report."""
    changes = []
    for count in range(10):
        old, began = newest(nodes), time.time()
        killed = [[], [nodes[old.node - 1]], nodes][count % 3]
        for node in killed:
            node.kill()
        if not killed:
            os.write(nodes[old.node - 1].keyboard, b"resign\n")
        elif killed is nodes:
            nodes[old.node - 1].start()
        living = [node for node in nodes if node.process.poll() is None]
        changes.append((wait_for_term(living, old.term), began, time.time()))
        for node in set(nodes) - set(living):
            node.restart()
    history = json.loads(target.read_log("history"))
    expect(all(gap["expired"] for gap in history["gaps"]), f"a gap: {history}")
    pairs = {term["first_epoch"]: (last, term) for last, term in pairwise(history["terms"])}
    for new, began, ended in changes:
        last, term = pairs[new.term]
        # A node that lost its term before it read the order resigns from its next one.
        resigned = find(rf"term {last['first_epoch']} ended: Ok.*", nodes)
        how = "restart" if last["node"] == new.node else "hand-over" if resigned else "takeover"
        told = term["node"], term["host"], term["began"]
        expect(told == (new.node, socket.gethostname(), how), f"not a {how} by {new}: {term}")
        start = datetime.fromisoformat(term["start"]).timestamp()
        expect(began <= start <= ended, f"not between {began} and {ended}: {term}")
        say(f"history: {term}")


def wait_for_term(nodes: list[Node], after: int) -> Value:
    until("a new term", lambda: newest(nodes).term > after, PATIENCE_S)
    return newest(nodes)


def upgrade(nodes: list[Node], laggard: Node) -> None:
    """Upgrades one node after another. One that was forgotten must exit without having led."""
    for node in nodes:
        node.command[-1] = "2"
        node.restart()
        wait_for_progress(nodes)
    laggard.restart()
    order("upgrade", r"\d+ in term \d+: push .*", nodes)
    until("the old version to exit", laggard.process.poll, PATIENCE_S)
    expect(find("Error: BadLog: cannot replay.*", [laggard]), "the old version gave no reason")
    expect(not laggard.values(), "the old version has led")


def require_example() -> None:
    example = lab.examples / "job_queue"
    expect(example.exists(), f"{example} is missing: cargo build --release --example job_queue")


# The relays must forward each command within the 60 ms of the profile.
@setup(prepare=require_example, heavy=True)
def job_queue() -> Target:
    target = Target(str(lab.program), WORK)
    lab.cleanup.callback(target.kill)
    return target


@job_queue.row()
def random_faults(target: Target) -> None:
    """No job or commit is lost or repeated, through faults and a rolling upgrade of the records.

    No follower sees a lost record, no node exits, and `qctl log history` agrees with the nodes.
    """
    *nodes, laggard = (Node(number, target) for number in (1, 2, 3, 4))
    laggard.kill()
    wait_for_progress(nodes)
    check_history(target, nodes)
    faults = list(islice(lab.draws(FAULTS), lab.rounds(6 * len(FAULTS), 200)))
    for count, fault in enumerate(faults):
        if count == len(faults) // 2:
            upgrade(nodes, laggard)
        say(f"{count + 1}: {fault}, at {newest(nodes)}")
        inject(fault, target, nodes)
        wait_for_progress(nodes)
    order("drain", ".*: no job", nodes)
    last = newest(nodes).number
    until("all to follow", lambda: all(find(f"saw {last} .*", [node]) for node in nodes))
    for node in nodes:
        node.kill()
    values = [value for node in nodes for value in node.values()]
    check_values(values)
    jobs, readings = check_jobs(nodes), check_followers(nodes, values)
    expect(target.lossy_cuts, "no power cut has lost a write")
    target.read_log("verify")
    terms = len({value.term for value in values})
    say(f"{target.lossy_cuts} power cuts lost writes, and followers made {readings} readings")
    say(f"{jobs} jobs in {terms} terms")
