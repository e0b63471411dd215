"""The procedures of the pages. Each gets the commands of its sections as arguments, in order."""

import json
import os
import re
import signal
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from manual_hosts import Lab, Process, expect, until
from manual_pages import Command, Variant, compare

Follow = Callable[..., None]
ISCSI = ("iscsi",)


class Procedure(NamedTuple):
    name: str
    sections: tuple[str, ...]
    kinds: tuple[str, ...]
    follow: Follow


PROCEDURES: list[Procedure] = []


def follows(
    *sections: str, kinds: tuple[str, ...] = ("emu", "iscsi")
) -> Callable[[Follow], Follow]:
    def register(follow: Follow) -> Follow:
        PROCEDURES.append(Procedure(follow.__name__, sections, kinds, follow))
        return follow

    return register


def reserve(lab: Lab, host: str, key: str, disk: str = "DISK") -> None:
    lab.run(
        host,
        f"qctl disk pr register {disk} --key {key} && qctl disk pr reserve {disk} --type we-ro",
    )


def expect_free(lab: Lab, disk: str = "DISK") -> None:
    state = json.loads(lab.run("c", f"qctl --json disk pr status {disk}"))["state"]
    expect(not state["reservation"] and not state["registrations"], f"the disk is free: {state}")


def advised(printed: str, start: str) -> str:
    """Returns the rest of the line that `qctl` has printed, from `start` on."""
    found = re.search(f"{re.escape(start)}.*", printed)
    expect(found, f"the output has `{start}`")
    return found[0] if found else ""


# ---------------------------------------------------------------- index.md, install.md, disks.md


@follows("index.md#the-toolkit", "disks.md#disks")
def first_steps(
    lab: Lab, register: Command, take: Command, status: Command, show_any: Command, show: Command
) -> None:
    lab.run("a", register)
    lab.run("a", take)
    lab.run("b", status)
    lab.run("b", show)
    lab.run("b", show_any)


@follows("install.md#install-the-toolkit", kinds=("emu",))
def version(lab: Lab, ask: Command) -> None:
    lab.run("a", ask.adding(""), prints=ask.sample.strip())


@follows("disks.md#can-it-be-trusted-as-a-quorum-disk")
def check(lab: Lab, read_only: Command) -> None:
    lab.run("a", read_only, prints="not proven")


@follows("disks.md#between-two-machines", kinds=ISCSI)
def check_between_machines(lab: Lab, destructive: Command) -> None:
    lab.run("a", destructive)
    expect(
        re.search(r"^verdict +fit", lab.run("a", "cat report.txt"), re.MULTILINE), "the disk is fit"
    )
    expect_free(lab)


@follows("disks.md#aptpl", kinds=ISCSI)
def power_cycle(lab: Lab, mark: Command, look: Command) -> None:
    lab.run("a", mark)
    lab.targets["quorum"].stop(signal.SIGKILL)
    lab.create("quorum")
    lab.run("a", look)
    expect_free(lab)


@follows("disks.md#reservations-by-hand")
def by_hand(
    lab: Lab, register: Command, take: Command, release: Command, leave: Command, preempt: Command
) -> None:
    for command in (register, take, release, leave):
        lab.run("a", command)
    expect_free(lab, "/dev/mapper/data")
    lab.run("a", register)
    lab.run("a", take)
    lab.run("b", register.replacing("0xa", "0xb"))
    plan = lab.run("b", preempt, code=107)
    lab.run("b", preempt.adding(advised(plan, "--yes --if")))
    lab.run("c", "qctl disk pr status /dev/mapper/data", prints="held by 0xb")


@follows("disks.md#a-stale-reservation")
def stale_reservation(lab: Lab, clear: Command, reset: Command) -> None:
    reserve(lab, "a", "0xa", "/dev/mapper/data")
    lab.run("b", clear)
    expect_free(lab, "/dev/mapper/data")
    owner = lab.start("a", "qctl arbitrate DISK --mode scsi2 --profile classic")
    owner.until("held ")
    owner.child.send_signal(signal.SIGSTOP)
    plan = lab.run("b", reset, code=107)
    lab.run("b", reset.adding(advised(plan, "--yes")))
    expect_free(lab)
    owner.stop(signal.SIGKILL)


@follows("disks.md#a-dead-path-or-a-session-from-before-a-reboot")
def dead_path(lab: Lab, register: Command, repair: Command) -> None:
    disk = lab.disk("a", "data")
    reserve(
        lab, "a", "0xa", f"{disk}?session=7" if lab.kind == "iscsi" else disk.replace("=a", "=gone")
    )
    lab.run("a", register)
    lab.run("a", repair, code=107)
    lab.run("a", repair.adding("--yes"))
    lab.run("a", f"qctl disk pr release {disk} && qctl disk pr unregister {disk}")
    expect_free(lab, disk)


@follows("disks.md#whose-disk-is-this", kinds=ISCSI)
def old_signatures(lab: Lab, show: Command, zero: Command, overwrite: Command) -> None:
    lab.serve("old", "--listen 192.0.2.7")
    url = advised(overwrite.text, "iscsi://").split()[0]
    sbd, sanlock = {0: b"SBD_SBD_"}, {mib << 20: b"\x10\x20\x15\x06" for mib in range(16)}
    # The target's file stands for the device, because this kernel has not attached the disk.
    for erase in (zero.replacing("/dev/mapper/old", "/tmp/old"), overwrite):
        for name, signatures in (("SBD", sbd), ("sanlock", sanlock)):
            with open("/tmp/old", "r+b") as file:
                for offset, signature in signatures.items():
                    os.pwrite(file.fileno(), signature, offset)
            lab.run("a", show.replacing("DISK", url), prints=name)
            lab.run("a", f"qctl arbitrate {url} -- true", code=113)
            lab.run("a", erase)
            lab.run("a", f"qctl arbitrate {url} -- true")


@follows("disks.md#iscsi", kinds=ISCSI)
def chap(lab: Lab, initiator: Command, file: Command, show: Command) -> None:
    secrets = Path("/etc/qctl/chap")
    secrets.parent.mkdir(exist_ok=True)
    secrets.write_text(
        "initiator node-1 the-secret-of-node-1\ntarget    disk   the-secret-of-the-target\n"
    )
    secrets.chmod(0o600)
    lab.serve("quorum", f"--listen 192.0.2.7 --listen 198.51.100.7 --chap-file {secrets}")
    lab.typed |= {initiator, file}
    lab.run(
        "a", Variant(show, f"{initiator.text}; {file.text}; {show.text}"), prints="198.51.100.7"
    )


@follows("disks.md#emulated-disks", kinds=ISCSI)
def own_target(lab: Lab, serve: Command, initiator: Command, show: Command) -> None:
    lab.start("a", serve).until("iscsi://")
    lab.typed.add(initiator)
    lab.run("a", Variant(show, f"{initiator.text}; {show.text}"), prints="64.0 MiB")


@follows("multipath.md#several-paths-to-a-quorum-disk", kinds=ISCSI)
def missing_path(lab: Lab, audit: Command, repair: Command) -> None:
    reserve(lab, "a", "0xa")
    both = re.sub(r"127.0.0.1(:\d+)", r"\g<0>,127.0.0.2\1", lab.disk("a"))
    lab.run("a", audit.replacing("/dev/mapper/quorum", both), code=36)
    lab.run("a", repair.replacing("/dev/mapper/quorum", both))
    compare(audit.sample, lab.run("a", audit.replacing("/dev/mapper/quorum", both)))


# ---------------------------------------------------------------- arbitrate.md


@follows("arbitrate.md#arbitrate-one-disk-one-owner-one-command")
def hello(lab: Lab, arbitrate: Command) -> None:
    printed = lab.run("a", arbitrate.adding(""))
    # The command's own line may overtake the event of its start.
    compare(arbitrate.sample.replace("\nhello\n", "\n"), printed)
    expect("\nhello\n" in printed, "the command has run")


@follows("arbitrate.md#when-the-disk-pauses", kinds=("emu",))
def demo_of_a_pause(lab: Lab, demo: Command) -> None:
    lab.run("a", demo)


def start_both(lab: Lab, line: Command | Variant) -> tuple[Process, Process]:
    """Starts an owner on host a, and a standby on host b."""
    owner = lab.start("a", line)
    owner.until("  command ")
    standby = lab.start("b", line)
    standby.until("  lost ")
    return owner, standby


@follows(
    "arbitrate.md#run-a-service",
    "arbitrate.md#after-a-stop",
    "arbitrate.md#monitoring",
    "arbitrate.md#hand-over",
    "arbitrate.md#keep-a-log",
    "arbitrate.md#change-the-timeouts-of-a-log",
    "arbitrate.md#what-happened",
)
def life_of_a_service(
    lab: Lab,
    arbitrate: Command,
    show: Command,
    status: Command,
    held: Command,
    hand_over: Command,
    create: Command,
    plan: Command,
    retime: Command,
    history: Command,
) -> None:
    first, second = start_both(lab, arbitrate)
    lab.run("c", status)
    lab.run("a", held, prints="2")
    lab.run("a", hand_over)
    expect(lab.service(2)[0] == "b", "node 2 has taken the service")
    first.stop()
    second.stop()

    # Node 2 found the disk reserved, and has left it so.
    lab.run("a", arbitrate.adding("--profile medium"), code=113)
    lab.run("b", arbitrate.replacing("--node 1", "--node 9"), code=5, prints="--node 2")
    evicting = lab.start("a", arbitrate.adding("--profile fast --evict-foreign"))
    lab.service(3)
    evicting.stop()
    clear = advised(lab.run("b", show), "qctl disk pr clear")
    lab.run("b", clear.replace("TIMES", "fast").replace("NAME", "alpha"))
    expect_free(lab)

    lab.run("a", create)
    logged = arbitrate.adding("--log disk")
    first, second = start_both(lab, logged)
    second.stop()
    first.stop()
    old_epoch = lab.service(4)[2]
    lab.run("a", plan, code=107)
    lab.run("a", retime)
    lab.run("b", logged, code=113)

    slower = arbitrate.adding("--log disk --profile medium --freeze-for 90s --timestamps")
    first, second = start_both(lab, slower)
    _, process, epoch = lab.service(5)
    expect(epoch > old_epoch, "QCTL_EPOCH has kept rising")
    sample = history.sample
    if lab.kind == "iscsi":
        for count in (1, 2):
            lab.targets["quorum"].child.send_signal(signal.SIGSTOP)
            first.until("(?i)Z  frozen ", count)
            lab.targets["quorum"].child.send_signal(signal.SIGCONT)
            first.until("(?i)Z  thawed ", count)
    else:
        sample = re.sub(r".*survived.*\n", "", sample)
    os.kill(process, signal.SIGSEGV)
    expect(
        first.wait() == 139 and lab.service(6)[0] == "b", "node 2 has replaced the crashed service"
    )
    lab.start("a", slower).until("  lost ")
    second.stop(signal.SIGKILL)
    lab.service(7)
    printed = lab.run("c", history.adding(""), prints="node 1 on a: retime")
    compare(re.sub(r"(?m)^\d[\d-]*", "", sample), re.sub(r"(?m)^\d[\d-]*", "", printed))


@follows("arbitrate.md#move-a-log")
def move_of_a_log(lab: Lab, move: Command) -> None:
    arbitrate = "qctl arbitrate /dev/mapper/{} --node 1 --log disk --again -- db-server"
    lab.run("a", "qctl log create /dev/mapper/quorum")
    owner = lab.start("a", arbitrate.format("quorum"))
    old_epoch = lab.service(1)[2]
    owner.stop()
    lab.run("a", move)
    lab.run("b", arbitrate.format("quorum"), code=113, prints="retired")
    lab.start("b", arbitrate.format("larger"))
    expect(lab.service(2)[2] > old_epoch, "QCTL_EPOCH has kept rising")


# ---------------------------------------------------------------- library.md and the crates


def counts(process: Process) -> list[tuple[int, int]]:
    """Waits until the example `leader` counts, and returns each count with its term."""
    return [
        (int(line.split()[0]), int(line.split()[-1]))
        for line in process.until(r"^\d+ in term \d+(?=\n)", 3)
    ]


@follows("library.md#using-the-crates-in-your-own-program", "library.md#choose-the-times")
def election(lab: Lab, first: Command, second: Command, retime: Command) -> None:
    leader = lab.start("a", first)
    counts(leader)
    standby = lab.start("b", second)
    leader.stop(signal.SIGKILL)
    expect(counts(standby)[0][0] > counts(leader)[-1][0], "the standby continues the count")
    standby.stop()
    lab.ports.setdefault("quorum", 0)
    lab.run("a", retime)
    count, term = counts(lab.start("a", Variant(first, f"{first.text} medium")))[0]
    expect(
        count > counts(standby)[-1][0] and term > counts(standby)[-1][1],
        "the state and the terms continue",
    )


@follows("library.md#a-full-log")
def enlarge(lab: Lab, move: Command) -> None:
    old = lab.start("a", "cargo run --example job_queue -- /dev/mapper/quorum 1 1")
    old.until("began after")
    old.enter("fill")
    old.until("^full: ")
    old.stop()
    last, term = old.until(r"^\d+ in term \d+")[-1].split(" in term ")
    lab.create("larger", "300MiB")
    lab.run("a", move)
    new = lab.start("b", "cargo run --example job_queue -- /dev/mapper/larger 2 1")
    first, new_term = new.until(r"^\d+ in term \d+(?=:)")[0].split(" in term ")
    expect(int(first) > int(last) and int(new_term) > int(term), "the state and the terms continue")
    lab.run("c", "qctl log show /dev/mapper/larger", prints="for checkpoints")
    lab.run("c", "qctl log history /dev/mapper/larger", prints="node 1 on a: first")


@follows("quorum/examples/daemon.rs")
def daemon(lab: Lab, first: Command, second: Command) -> None:
    leader = lab.start("a", first)
    leader.until("services may start")
    standby = lab.start("b", second)
    standby.until("^earlier terms")
    expect(leader.stop() == 0, "the daemon hands over and exits")
    standby.until("term 2 of this cluster")


@follows("scsi/README.md#fencing-a-host")
def fence(lab: Lab, example: Command) -> None:
    reserve(lab, "b", "0xb")
    lab.run("a", example, prints="fenced")
    lab.run("c", "qctl disk pr status DISK", prints="held by 0xa")


@follows("qlog/README.md#a-durable-state", kinds=("emu",))
def store(lab: Lab, example: Command) -> None:
    expect(
        [lab.run("a", example) for _ in range(2)] == ["1\n", "2\n"],
        "the second run continues the count",
    )
    for verb in ("show FILE", "verify FILE", "dump FILE", "move FILE copy --yes"):
        lab.run("a", f"qctl log {verb}")
    lab.run("a", example.replacing("FILE", "copy"), prints="3")


# ---------------------------------------------------------------- pacemaker.md


@follows(
    "pacemaker.md#agents-for-pacemaker",
    "pacemaker.md#keys-of-strangers",
    "pacemaker.md#migrating-from-fence_scsi-or-fence_mpath",
)
def fence_agent(
    lab: Lab,
    status: Command,
    link: Command,
    directory: Command,
    second_link: Command,
    monitor: Command,
    remove: Command,
    replace: Command,
) -> None:
    lab.run("a", "rm -rf /usr/sbin/fence_qctl /usr/lib/ocf/resource.d/qctl")
    for command in (link, directory, second_link):
        lab.run("a", command)
    lab.run(
        "a", "/usr/lib/ocf/resource.d/qctl/QuorumDisk meta-data", prints="accept_shared_content"
    )
    # The keys of `fence_scsi`, whose third node is gone.
    reserve(lab, "a", "0x5c510000")
    lab.run("b", "qctl disk pr register DISK --key 0x5c510001")
    lab.run("c", "qctl disk pr register DISK --key 0x5c510002")
    for host in "ab":
        lab.run(host, replace.replacing("NODE", host))
    lab.run("a", monitor, code=1, prints="5c510002")
    lab.run("a", remove.replacing("KEY", "0x5c510002"))
    expect("5c51" not in lab.run("a", monitor) + lab.run("b", status), "no old key is left")


# ---------------------------------------------------------------- measuring.md


@follows("measuring.md#measure-your-own-disks", "measuring.md#read-the-results")
def benchmarks(lab: Lab, failover: Command, disk: Command, arbitration: Command) -> None:
    # Without a disk, they use an emulated one.
    named = f"{lab.disk('a')} --yes" if lab.kind == "iscsi" else ""
    compare(failover.sample, lab.run("a", failover.adding(named)))
    lab.run("a", disk)
    lab.run("a", arbitration.adding(named))


@follows("measuring.md#measure-a-pause", kinds=ISCSI)
def pause(lab: Lab, measure: Command) -> None:
    # The benchmark is not shortened, because Ctrl-C ends it.
    benchmark = lab.start("a", measure.replacing("10m", "600s"))
    benchmark.until("measuring for")
    lab.targets["quorum"].child.send_signal(signal.SIGSTOP)
    benchmark.until("no answer for", 2)
    lab.targets["quorum"].child.send_signal(signal.SIGCONT)
    benchmark.until("the disk paused for")
    expect(benchmark.stop(signal.SIGINT) == 130, "Ctrl-C exits with 130")
    expect(
        "needs --freeze-for" in benchmark.printed() and Path("/tmp/disk.html").exists(),
        "it reports the pause",
    )


@follows(
    "measuring.md#time-writes-and-reservation-changes", "measuring.md#what-a-benchmark-changes"
)
def leftovers(
    lab: Lab, write: Command, clean_up: Command, clear: Command, clear_own: Command
) -> None:
    # On a quick disk, the benchmark has a key too briefly for a kill to hit. Only a target is slow.
    lab.create("spare", options="--behaviour standard,slow-changes")
    spare = lab.disk("a", "spare")
    lab.run("a", write)
    expect_free(lab, spare)

    def has_left_a_key() -> bool:
        benchmark = lab.start("a", write.replacing("10m", "600s"))
        until(
            "a key", lambda: "0x" in lab.run("c", f"qctl disk pr status {lab.disk('c', 'spare')}")
        )
        benchmark.stop(signal.SIGKILL)
        return "0x" in lab.run("c", f"qctl disk pr status {lab.disk('c', 'spare')}")

    if lab.kind == "iscsi":
        until("a killed benchmark leaves its key", has_left_a_key)
    lab.run("a", clean_up.replacing("DISK", spare))
    expect_free(lab, spare)
    reserve(lab, "a", "0xa")
    lab.run("a", clear, code=107, prints="holds the reservation")
    lab.run("a", clear_own)
    reserve(lab, "b", "0xb")
    lab.run("a", clear)
    expect_free(lab)


@follows("measuring.md#failover-between-two-machines", kinds=ISCSI)
def failover_between_machines(lab: Lab, failover: Command) -> None:
    lab.run("a", failover, prints="next owner")
    expect_free(lab, "/dev/mapper/spare")


@follows("measuring.md#a-groups-downtime", kinds=ISCSI)
def downtime(lab: Lab, cluster: Command) -> None:
    lab.serve("q", "--listen 192.0.2.1", "512MiB")
    is_toolkit = lab.start("a", "qctl group list").wait() == 9
    lab.run("a", cluster, code=9 if is_toolkit else 0)
    if is_toolkit:
        lab.notes.append("the toolkit only refuses this command")
