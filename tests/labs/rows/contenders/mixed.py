"""The previous release and this program contend for one disk.

Neither has a protocol level, so each must understand the other's keys, marks and history.
"""

import json
import os
import signal
from pathlib import Path

from matrix.array import Disk
from matrix.checks import expect, find, run, stays, until
from matrix.lab import WORK, lab
from matrix.machine import Document
from matrix.releases import released
from matrix.rows import setup
from matrix.workload import Workload
from rows.contenders.contender import (
    Contender,
    booted,
    check_commits,
    pid_of,
    prepare_release,
)
from rows.elections.job_queue import values

Pair = tuple[Contender, Contender]


@setup(prepare=prepare_release, first=["old", "new"])
def two_versions(first: str) -> Pair:
    disk, work = Disk(booted("array", 99), "disk", size="8MiB"), Workload(WORK / "work")
    machines = booted("old", 1), booted("new", 2)
    machines[0].install(released())
    old, new = (Contender(one, disk.url, work, "--profile medium --wait") for one in machines)
    return (old, new) if first == "old" else (new, old)


def read_with_both(command: str, disk: str) -> list[Document]:
    """Uses an initiator of its own, so that it disturbs no contender."""

    def read(program: Path) -> Document:
        host = {"QCTL_INITIATOR": "iqn.2026-01.test:reader", "QCTL_HOST_FILES": f"{WORK}/reader"}
        done = run(program, "--json", *command.split(), disk, env=host, capture_output=True)
        return dict(json.loads(done.stdout))

    return [read(released()), read(lab.program)]


def holder(disk: str) -> str:
    old, new = (one["state"]["reservation"] for one in read_with_both("disk pr status", disk))
    expect(old and new and old["key"] == new["key"], f"the programs see the holders {old}, {new}")
    return str(new["key"])


def check_history(first: Contender, second: Contender) -> None:
    fields = "first_epoch", "last_epoch", "node", "host", "start", "began", "expired"
    old, new = (
        [[term.get(field) for field in fields] for term in history["terms"] + history["gaps"]]
        for history in read_with_both("log history", first.disk)
    )
    expect(old == new, f"the programs read different histories: {old}, {new}")
    wanted = [("first", first.number), ("hand-over", second.number), ("takeover", first.number)]
    expect([(term[5], term[2]) for term in new] == wanted, f"the history is not {wanted}: {new}")


def key_of(owner: Contender) -> str:
    return str(owner.events("owner")[-1]["key"])


def check_takes(successor: Contender, victim: str | None, is_handed_over: bool = False) -> None:
    successor.until_runs()
    takings = [(one["victim"], one["handed_over"]) for one in successor.events("taking")]
    expect((victim, is_handed_over) in takings, f"{successor.name} has not preempted {victim}")


def check_takes_mark(owner: Contender, successor: Contender) -> None:
    """The successor ignores marks, so it challenges this one in full."""
    successor.until_runs()
    check_takes(successor, find(r"(?s).*stop mark \(key (0x[0-9a-f]+)", owner.printed())[1])


def check_defends(owner: Contender, challenger: Contender) -> None:
    def has_won() -> bool:
        removed = [(one["registration"]["node"], one["foreign"]) for one in owner.events("removed")]
        holders = [(one.get("holder") or {}).get("node") for one in challenger.events("lost")]
        return (challenger.number, False) in removed and owner.number in holders

    until(f"{owner.name} to defend the disk", has_won)
    owner.until_runs()


def start_both(first: Contender, second: Contender, options: str = "") -> None:
    first.arbitrate(options)
    check_takes(first, None)
    second.arbitrate(options)
    check_defends(first, second)


def kill(owner: Contender, successor: Contender) -> None:
    key = key_of(owner)
    owner.machine.power_off()
    check_takes(successor, key)


def stop(owner: Contender) -> str:
    """Returns the key that it had."""
    owner.stop()
    expect(owner.events("stopped"), f"{owner.name} has not stopped cleanly")
    return key_of(owner)


@two_versions.row(alone=True, first=["old"])
def stop_marks(pair: Pair) -> None:
    """This program succeeds the release, which in turn gets a disk that has a stop mark."""
    old, new = pair
    start_both(old, new)
    kill(old, new)
    stop(new)
    mark = find(f"^0xa7.{{6}}00..0{new.number}.*", holder(new.disk))[0]
    old.arbitrate()
    check_takes(old, mark)
    new.arbitrate()
    check_defends(old, new)
    kill(old, new)
    old.arbitrate()
    check_defends(new, old)
    os.kill(pid_of(new.work), signal.SIGTERM)
    new.until_gone()
    check_takes_mark(new, old)
    expect(stop(old) == holder(old.disk), "the release has not left the disk reserved")
    old.work.check_never_ran_twice()


@two_versions.row(alone=True, first=["new"])
def takeovers(pair: Pair) -> None:
    """The release succeeds this program, which then gets the disk that the release has left."""
    new, old = pair
    start_both(new, old)
    kill(new, old)
    key = stop(old)
    new.arbitrate()
    check_takes(new, key)
    old.work.check_never_ran_twice()


@two_versions.row(alone=True, first=["new"])
def hand_overs(pair: Pair) -> None:
    """A former owner that contends again does not take the disk before its slower successor."""
    new, old = pair
    start_both(new, old, "--again")
    for is_named in False, True:
        for owner, successor in (new, old), (old, new):
            owner.forget()
            successor.forget()
            to = f"--to {successor.number}" if is_named else ""
            report = owner.machine.json(f"disk hand-over {owner.disk} {to}")
            expect(report.get("to") == successor.number, f"the hand-over has failed: {report}")
            successor.until_runs()
            if owner is new:
                check_takes_mark(new, old)
            is_full = any(not one["handed_over"] for one in successor.events("taking"))
            expect(is_full, f"{successor.name} has not waited in full")
            check_defends(successor, owner)
    old.work.check_never_ran_twice()


@two_versions.row(alone=True, first=["old"])
def one_host(pair: Pair) -> None:
    """On one host, each program refuses to start beside the other, and continues its term."""
    host = pair[0]

    def check_refused(program: Path) -> None:
        line = f"{program} arbitrate {host.disk} --node 1 --profile medium -- true"
        expect(host.machine.attempt(line).returncode == 24, "a second start is not refused")
        # The next reservation checks would report a lost session.
        stays("a quiet owner", lambda: host.process.poll() is None, 3)
        expect(not host.events("trouble"), "the owner has lost its session")

    host.arbitrate()
    check_takes(host, None)
    check_refused(lab.program)
    key = key_of(host)
    host.process.kill()
    host.until_gone()
    host.machine.install(lab.program)
    host.arbitrate()
    host.until_runs()
    reborn = [(one["old_key"], one["was_holder"]) for one in host.events("reborn")]
    expect((key, True) in reborn, f"the reservation of {key} was not continued: {reborn}")
    check_refused(released())
    host.work.check_never_ran_twice()


@two_versions.row(alone=True)
def log(pair: Pair) -> None:
    """With a log of either program, both take the disk by its mark, and read the same history."""
    first, second = pair
    first.machine.qctl(f"log create {first.disk} --yes")
    start_both(first, second, "--log disk")
    check_takes(second, stop(first), is_handed_over=True)
    first.arbitrate("--log disk")
    check_defends(second, first)
    kill(second, first)
    check_history(first, second)
    first.work.check_never_ran_twice()


def until_leads(node: Contender, after: int) -> int:
    """Returns the later term in which it has committed. A failed write skips a number."""

    def later_term() -> int:
        return max((one.term for one in values(node.printed(), 0) if one.term > after), default=0)

    return until(f"{node.name} to lead", later_term)


def until_prints(node: Contender, pattern: str) -> None:
    until(f"{node.name} to print {pattern}", lambda: find(pattern, node.printed()))


@two_versions.row(alone=True)
def election(pair: Pair) -> None:
    """In an election, each program follows and succeeds the other, and no commit is lost."""
    first, second = pair
    first.campaign()
    term = until_leads(first, 0)
    second.campaign()
    until_prints(second, rf"^saw \d+ of term {term}$")
    first.enter("resign")
    term = until_leads(second, term)
    until_prints(first, rf"^saw \d+ of term {term}$")
    until_prints(first, f"^term {term} is served at node{second.number}")
    second.machine.power_off()
    term = until_leads(first, term)
    check_history(first, second)
    if first.name == "new":
        key = holder(first.disk)
        first.enter("drop")
        until_prints(first, "the disk stays reserved")
        expect(holder(first.disk) == key, "a dropped leader has not left the disk reserved")
        second.campaign()
        until_prints(first, rf"^saw \d+ of term {until_leads(second, term)}$")
    check_commits(first, second)
