"""The page on `arbitrate`."""

import os
import re
import signal

from matrix.checks import expect, find
from matrix.manual import check_sample
from rows.toolkit.hosts import EMULATED, PATIENCE_S, Process, Site, follows
from rows.toolkit.pages import Command, Variant


@follows("arbitrate.md#arbitrate-one-disk-one-owner-one-command")
def hello(site: Site, arbitrate: Command) -> None:
    printed = site.run("a", arbitrate.adding(""))
    # The command's own line may overtake the event of its start.
    check_sample(arbitrate.sample.replace("\nhello\n", "\n"), printed)
    expect("\nhello\n" in printed, "the command has not run")


@follows("arbitrate.md#when-the-disk-pauses", kinds=EMULATED)
def demo_of_a_pause(site: Site, demo: Command) -> None:
    site.run("a", demo)


def start_both(site: Site, line: Command | Variant) -> tuple[Process, Process]:
    """Starts an owner on host a, and a standby on host b."""
    owner = site.start("a", line)
    owner.until("  command ")
    standby = site.start("b", line)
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
    site: Site,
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
    first, second = start_both(site, arbitrate)
    site.run("c", status)
    site.run("a", held, prints="2")
    site.run("a", hand_over)
    expect(site.service(2)[0] == "b", "node 2 has not taken the service")
    first.stop()
    second.stop()

    # Node 2 found the disk reserved, and has left it so.
    site.run("a", arbitrate.adding("--profile medium"), code=113)
    site.run("b", arbitrate.replacing("--node 1", "--node 9"), code=5, prints="--node 2")
    evicting = site.start("a", arbitrate.adding("--profile fast --evict-foreign"))
    site.service(3)
    evicting.stop()
    clear = find("qctl disk pr clear.*", site.run("b", show))[0]
    site.run("b", clear.replace("TIMES", "fast").replace("NAME", "alpha"))
    site.expect_free()

    site.run("a", create)
    logged = arbitrate.adding("--log disk")
    first, second = start_both(site, logged)
    second.stop()
    first.stop()
    old_epoch = site.service(4)[2]
    site.run("a", plan, code=107)
    site.run("a", retime)
    site.run("b", logged, code=113)

    slower = arbitrate.adding("--log disk --profile medium --freeze-for 90s --timestamps")
    first, second = start_both(site, slower)
    _, process, epoch = site.service(5)
    expect(epoch > old_epoch, "QCTL_EPOCH has not risen")
    sample = history.sample
    if site.kind == "iscsi":
        for count in (1, 2):
            site.targets["quorum"].child.send_signal(signal.SIGSTOP)
            first.until("(?i)Z  frozen ", count)
            site.targets["quorum"].child.send_signal(signal.SIGCONT)
            first.until("(?i)Z  thawed ", count)
    else:
        sample = re.sub(r".*survived.*\n", "", sample)
    os.kill(process, signal.SIGSEGV)
    expect(
        first.child.wait(PATIENCE_S) == 139 and site.service(6)[0] == "b",
        "node 2 has not replaced the crashed service",
    )
    site.start("a", slower).until("  lost ")
    second.stop(signal.SIGKILL)
    site.service(7)
    printed = site.run("c", history.adding(""), prints="node 1 on a: retime")
    check_sample(re.sub(r"(?m)^\d[\d-]*", "", sample), re.sub(r"(?m)^\d[\d-]*", "", printed))


@follows("arbitrate.md#move-a-log")
def move_of_a_log(site: Site, move: Command) -> None:
    arbitrate = "qctl arbitrate /dev/mapper/{} --node 1 --log disk --again -- db-server"
    site.run("a", "qctl log create /dev/mapper/quorum")
    owner = site.start("a", arbitrate.format("quorum"))
    old_epoch = site.service(1)[2]
    owner.stop()
    site.run("a", move)
    site.run("b", arbitrate.format("quorum"), code=113, prints="retired")
    site.start("b", arbitrate.format("larger"))
    expect(site.service(2)[2] > old_epoch, "QCTL_EPOCH has not risen")
