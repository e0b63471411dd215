"""Leaves a cluster on LIO idle, while its member keeps rehearsing a takeover.

`cluster check` names no path that has passed, so each node's kernel traces the SCSI commands.
"""

import re
import time
from collections import Counter
from typing import NamedTuple

from matrix.checks import expect, say
from matrix.lab import lab
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San
from matrix.qemu.transports import PORTALS, unit

from rows.fabrics import LIO

POLL_S = 10
# The product's intervals for a pass over all paths, and for a timed reservation change.
PASS_S, CHANGE_S = 30, 300
TRACING = "/sys/kernel/tracing"
EVENT = f"{TRACING}/events/scsi/scsi_dispatch_cmd_done"
OPCODES = {
    0x28: "READ",
    0x88: "READ",
    0x2A: "WRITE",
    0x8A: "WRITE",
    0x89: "COMPARE AND WRITE",
    0x5E: "PR IN",
    0x5F: "PR OUT",
}
GOOD, CONFLICT = "SAM_STAT_GOOD", "SAM_STAT_RESERVATION_CONFLICT"
# Linux's target does not accept the data of VERIFY.
UNPROVEN_ON_LIO = "sending blocks"
# The disk refuses each write probe. The other messages are about the emulated clock.
HARMLESS = re.compile(r"sd [\d:]+ reservation conflict$|hrtimer: |clocksource: |random: ")


class Command(NamedTuple):
    kind: str
    blocks: int
    status: str


EMPTY_WRITE = Command("WRITE", 0, GOOD)
STAND_INS = [
    Command("PR IN", 0, GOOD),
    Command("READ", 32, GOOD),
    # Linux's target admits a WRITE of no blocks, so the write probe goes on to this command.
    Command("COMPARE AND WRITE", 0, CONFLICT),
]


def start_trace(node: Qemu, kinds: set[str]) -> None:
    wanted = " || ".join(f"opcode == {code}" for code, kind in OPCODES.items() if kind in kinds)
    node.sh(f"""
        [ -e {EVENT} ] || mount -t tracefs none {TRACING}
        echo '{wanted}' >{EVENT}/filter
        echo >{TRACING}/trace
        echo 1 >{EVENT}/enable
    """)


def end_trace(san: San, node: Qemu) -> dict[str, Counter[Command]]:
    """Returns the commands that each path has completed since `start_trace`."""
    trace = node.sh(f"echo 0 >{EVENT}/enable; cat {TRACING}/trace")
    paths = {}
    for path in PORTALS:
        device = san.transport.device(node, path)
        adapter = node.sh(f"basename $(readlink /sys/block/{device}/device)").split(":")[0]
        pattern = rf"host_no={adapter} .*?(?:txlen=(\d+) .*)?raw=(\w\w).* status=(\w+)"
        paths[device] = Counter(
            Command(OPCODES[int(opcode, 16)], int(blocks or 0), status)
            for blocks, opcode, status in re.findall(pattern, trace)
        )
        for (kind, blocks, status), count in sorted(paths[device].items()):
            size = f" of {blocks} blocks" if kind in ("READ", "WRITE") else ""
            say(f"{node.name}, {device}: {count} x {kind}{size}, {status}")
    return paths


def check_passes(san: San, member: Qemu, passes_min: int) -> None:
    """Checks that each path was rehearsed this often, without a change to the disk."""
    for device, commands in end_trace(san, member).items():
        for command in STAND_INS:
            count = commands[command]
            expect(count >= passes_min, f"{device} had {count} x {command}, not {passes_min}")
        for command in commands:
            is_harmless = command.kind == "READ" or command in [*STAND_INS, EMPTY_WRITE]
            expect(is_harmless, f"{member.name} sent {command} through {device}")


def run_cluster_check(san: San, member: Qemu) -> list[str]:
    """Returns the findings about the disk. Those about times and clocks measure the emulation."""
    start_trace(member, set(OPCODES.values()))
    findings = san.other(member).api.request("/check").get("findings", [])
    for finding in findings:
        mark = "!" if not finding["good"] else "~" if finding["next"] else " "
        say(f"{mark} {finding['about']}: {finding['text']}")
    check_passes(san, member, 1)
    about_disk = [finding for finding in findings if finding["about"] == "disk"]
    for finding in about_disk:
        expect(finding["good"], f"cluster check says: {finding['text']}")
    return [finding["text"] for finding in about_disk]


def check_proof(member: Qemu, findings: list[str]) -> None:
    for text in findings:
        is_gap = text.startswith("unproven on") and UNPROVEN_ON_LIO not in text
        expect(not is_gap, f"cluster check said: {text}")
    proof = f"a takeover was rehearsed on {member.name}; a reservation change takes"
    expect(any(text.startswith(proof) for text in findings), f"cluster check did not say: {proof}")


def term_without_conditions(node: Qemu) -> tuple[str, str]:
    """Returns the owner and the epoch."""
    status = node.status()
    expect(status, f"{node.name} does not answer")
    expect(not status["conditions"], f"{node.name} has conditions: {status['conditions']}")
    expect(status["healthy"], f"{node.name} says: {status['problems']}")
    return status["owner"], status["position"].split(".")[0]


def check_aptpl(san: San) -> None:
    state = san.array.sh(f"cat {unit(0)}/pr/res_aptpl_active")
    expect("Activated" in state, f"APTPL is off: {state}")


def take_kernel_log(host: Qemu) -> list[str]:
    """Returns the messages since the last call, and keeps them for a report."""
    return host.sh("dmesg -c | tee -a /var/log/kernel").splitlines()


def check_kernel_logs(san: San) -> None:
    faults = []
    for host in *san.nodes, san.array:
        lines = take_kernel_log(host)
        say(f"the kernel of {host.name} logged {len(lines)} lines")
        faults += [f"{host.name}: {line}" for line in lines if not HARMLESS.search(line)]
    expect(not faults, f"the kernels logged {len(faults)} faults: {faults[:10]}")


def watch(san: San, seconds: float) -> None:
    """Fails on the first condition, new term, or loss of APTPL."""
    began, term = time.monotonic(), term_without_conditions(san.owner())
    while time.monotonic() - began < seconds:
        time.sleep(POLL_S)
        for node in san.nodes:
            found = term_without_conditions(node)
            expect(found == term, f"owner and epoch were {term}, and are {found} on {node.name}")
        check_aptpl(san)


@LIO.row()
def idle(san: San) -> None:
    """The member of an idle cluster rehearses a takeover on each path, without a false alarm."""
    minutes = lab.rounds(2, 30)
    owner, member, seconds = san.owner(), san.member(), minutes * 60
    san.move_to(owner)
    san.check_stays_healthy()
    for host in *san.nodes, san.array:
        take_kernel_log(host)
    findings = run_cluster_check(san, member)

    start_trace(member, set(OPCODES.values()))
    start_trace(owner, {"PR OUT"})
    began = time.monotonic()
    try:
        watch(san, seconds)
    finally:
        # A long gap shows that the host has stalled.
        say(f"the group's longest gap was {san.app.longest_pause(began):.1f} s")
    changes = sum(commands.total() for commands in end_trace(san, owner).values())
    changes_max = (time.monotonic() - began) // CHANGE_S + 1
    # A pass begins with the first probe after its interval.
    check_passes(san, member, seconds // (2 * PASS_S))
    expect(
        seconds // (2 * CHANGE_S) <= changes <= changes_max,
        f"{owner.name} changed the reservation {changes} times in {minutes} minutes",
    )
    check_kernel_logs(san)
    san.fail_over_from(owner)
    check_aptpl(san)
    # On a busy host the check runs out of time, which should not cost the results above.
    check_proof(member, findings)
