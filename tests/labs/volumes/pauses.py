"""`arbitrate --again --freeze-for --mount` on a multipath map.

It needs LIO, and the spare LUN 2 of the stack `plain`.
"""

import time
from collections.abc import Callable

from data_san import PATIENCE_S, DataSan
from guests import PORTALS, Host
from lab import expect, say, until

DISK = "/dev/mapper/lun2"
# Long enough for the kernel to drop its sessions, and for multipath to queue.
PAUSE_S = 30
WRITER = "while date >/srv/paused/at && sync -f /srv/paused; do echo $$ >/run/pid; sleep 2; done"


def contend(node: Host, number: int) -> None:
    options = f"--node {number} --profile classic --again --freeze-for 5m"
    command = f"qctl arbitrate {DISK} {options} --mount {DISK}:/srv/paused -- sh -c '{WRITER}'"
    node.sh(f"""
        mkdir -p /srv/paused
        {command} >/run/timeline 2>&1 </dev/null & echo $! >/run/arbiter
    """)


def until_event(node: Host, pattern: str) -> None:
    script = f"tr '\\n' ' ' </run/timeline | grep -Eq '{pattern}' && echo yes || true"
    until(f"{pattern} on {node.name}", lambda: node.sh(script).strip(), PATIENCE_S, 3)


def next_writer(node: Host) -> str:
    """Returns the process that completes the next write."""
    node.sh(": >/run/pid")
    return str(until("a write", lambda: node.sh("cat /run/pid").strip(), PATIENCE_S, 3))


def set_cables(host: Host, are_plugged: bool) -> None:
    for path in PORTALS:
        (host.plug if are_plugged else host.pull)(path)


def play(san: DataSan, owner: Host, rival: Host) -> None:
    owner.sh(f"/sbin/mke2fs -qF -t ext4 -O has_journal {DISK}")
    contend(owner, 1)
    process = next_writer(owner)
    contend(rival, 2)
    until_event(rival, " lost ")

    set_cables(san.array, False)
    time.sleep(PAUSE_S)
    set_cables(san.array, True)
    until_event(owner, "FROZEN.* (thawed|LOST) ")
    expect("LOST" not in owner.sh("cat /run/timeline"), "the owner has lost the disk")
    expect(next_writer(owner) == process, "the command was restarted")
    say(f"  the same process writes after a pause of {PAUSE_S} s")

    set_cables(owner, False)
    next_writer(rival)
    owner.sh(": >/run/pid")
    set_cables(owner, True)
    until_event(owner, " again .* registered ")
    expect(not owner.sh("cat /run/pid").strip(), "SAFETY VIOLATION: the frozen command ran")
    expect("/srv/paused" not in owner.sh("cat /proc/mounts"), "the mount has outlasted the loss")
    say("  an owner that alone lost the disk is replaced, unmounts, and contends again")


def free_disk(san: DataSan) -> None:
    """A successor leaves the disk reserved, until the operator does what `disk show` says."""
    holders = san.holders()
    expect(holders.get(2) == san.active.name, f"after the stop, the holders are {holders}")
    san.standby.sh(f"""
        qctl disk show {DISK} --how-to-free >/run/shown
        sh -c "$(grep -o 'qctl disk pr clear.*' /run/shown)"
    """)
    expect(2 not in san.holders(), "the disk is still reserved")


def array_pause(san: DataSan) -> None:
    if not san.is_lio or "plain" not in san.stacks:
        say("  skipped")
        return
    nodes = san.standby, san.active
    san.stop_groups()
    try:
        play(san, *nodes)
    finally:
        for node in nodes:
            print(node.run("cut -c -160 /run/timeline", check=False))
    for node in nodes:
        node.sh("""
            kill $(cat /run/arbiter)
            while grep -qs . /proc/$(cat /run/arbiter)/cmdline; do sleep 1; done
        """)
    free_disk(san)
    san.active.sh(f"dd if=/dev/zero of={DISK} bs=1M count=2 oflag=direct")
    san.until_connected()
    san.until_healthy()
    san.prefer(san.active)
    san.command("start")


SCENARIOS: dict[str, Callable[[DataSan], None]] = {"array-pause": array_pause}
