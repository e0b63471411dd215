"""The page on the crates, and their own documents."""

import signal

from matrix.checks import expect
from rows.toolkit.hosts import EMULATED, Process, Site, follows
from rows.toolkit.pages import Command, Variant


def counts(process: Process) -> list[tuple[int, int]]:
    """Waits until the example `leader` counts, and returns each count with its term."""
    return [
        (int(line.split()[0]), int(line.split()[-1]))
        for line in process.until(r"^\d+ in term \d+(?=\n)", 3)
    ]


@follows("library.md#using-the-crates-in-your-own-program", "library.md#choose-the-times")
def election(site: Site, first: Command, second: Command, retime: Command) -> None:
    leader = site.start("a", first)
    counts(leader)
    standby = site.start("b", second)
    leader.stop(signal.SIGKILL)
    expect(counts(standby)[0][0] > counts(leader)[-1][0], "the count has gone back")
    standby.stop()
    site.ports.setdefault("quorum", 0)
    site.run("a", retime)
    count, term = counts(site.start("a", Variant(first, f"{first.text} medium")))[0]
    expect(
        count > counts(standby)[-1][0] and term > counts(standby)[-1][1],
        "the state or the term has gone back",
    )


@follows("library.md#a-full-log")
def enlarge(site: Site, move: Command) -> None:
    old = site.start("a", "cargo run --example job_queue -- /dev/mapper/quorum 1 1")
    old.until("began after")
    old.enter("fill")
    old.until("^full: ")
    old.stop()
    last, term = old.until(r"^\d+ in term \d+")[-1].split(" in term ")
    site.create("larger", "300MiB")
    site.run("a", move)
    new = site.start("b", "cargo run --example job_queue -- /dev/mapper/larger 2 1")
    first, new_term = new.until(r"^\d+ in term \d+(?=:)")[0].split(" in term ")
    expect(
        int(first) > int(last) and int(new_term) > int(term), "the state or the term has gone back"
    )
    site.run("c", "qctl log show /dev/mapper/larger", prints="for checkpoints")
    site.run("c", "qctl log history /dev/mapper/larger", prints="node 1 on a: first")


@follows("quorum/examples/daemon.rs")
def daemon(site: Site, first: Command, second: Command) -> None:
    leader = site.start("a", first)
    leader.until("services may start")
    standby = site.start("b", second)
    standby.until("^earlier terms")
    expect(leader.stop() == 0, "the daemon has not exited cleanly")
    standby.until("term 2 of this cluster")


@follows("scsi/README.md#fencing-a-host")
def fence(site: Site, example: Command) -> None:
    site.reserve("b", "0xb")
    site.run("a", example, prints="fenced")
    site.run("c", "qctl disk pr status DISK", prints="held by 0xa")


@follows("qlog/README.md#a-durable-state", kinds=EMULATED)
def store(site: Site, example: Command) -> None:
    expect(
        [site.run("a", example) for _ in range(2)] == ["1\n", "2\n"],
        "the second run does not continue",
    )
    for verb in ("show FILE", "verify FILE", "dump FILE", "move FILE copy --yes"):
        site.run("a", f"qctl log {verb}")
    site.run("a", example.replacing("FILE", "copy"), prints="3")
