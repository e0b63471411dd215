"""Two nodes that run a writer under `qctl arbitrate`, and the record of the rows that it synced."""

import json
from contextlib import suppress
from pathlib import Path

from debian import Kernel
from guests import PORTALS, Host
from lab import Failed, expect, say, until
from luns import DataLuns
from san import San
from transports import Iscsi, Transport

PATIENCE_S = 300
AT = "/srv/db"
# Each scenario has a LUN of its own, because a disk can stay reserved after it.
LUNS = [1, 2, 3, 4, 5]
# Appends rows. A start reports how many it finds. The descendant keeps the mount busy.
WRITER = f"""#!/bin/sh -e
grep -q " {AT} " /proc/mounts
cd {AT}
exec >>/run/writers
sleep 9999 &
echo $! >/run/descendant
echo $PPID >/run/keeper
touch rows
number=$(tr -d '\\0' <rows | wc -l)
echo found $host $number
while number=$((number + 1)); do
    echo row >>rows
    sync rows
    echo synced $host $number
    sleep 1
done
"""


class Contenders(San):
    def __init__(
        self, kernel: Kernel, packages: Path, program: Path, transport: Transport | None = None
    ) -> None:
        if not transport:
            transport = DataLuns(LUNS, packages)
            transport.node_modules = Iscsi.node_modules
        transport.files |= {"bin/writer": WRITER}
        super().__init__(transport, kernel, packages, program)
        self.disk = self.device = ""
        self.synced = 0
        self.hand_overs = 0
        self.writer = ""
        self.losses: list[str] = []

    def record_tick(self, line: str) -> None:
        what, node, number = line.split()
        if what == "synced":
            self.writer, self.synced = node, max(self.synced, int(number))
        elif int(number) < self.synced:
            self.losses.append(f"{node} has found {number} of {self.synced} synced rows")

    def form(self) -> None:
        """Boots the machines, without a cluster."""
        self.array.boot()
        self.transport.export(self.array, self.nodes)
        for node in self.nodes:
            node.boot()
        self.until_connected()
        say(f"both nodes have two paths, with Linux {self.nodes[0].sh('uname -r').strip()}")

    def use(self, disk: str, device: str) -> None:
        """Begins a scenario on a new file system."""
        self.disk, self.device, self.synced = disk, device, 0
        self.nodes[0].sh(f"/sbin/mke2fs -qF -t ext4 -b 4096 -O has_journal,extent {device}")
        for node in self.nodes:
            node.sh(f"mkdir -p {AT}; : >/run/timeline")

    def line(self, node: Host, options: str) -> str:
        who = f"--node {self.nodes.index(node) + 1} --profile classic"
        return f"qctl arbitrate {self.disk} {who} {options} --mount {self.device}:{AT} -- writer"

    def start(self, node: Host, options: str = "--again --freeze-for 90s") -> None:
        node.sh(f"{self.line(node, options)} >>/run/timeline 2>&1 & echo $! >/run/arbiter")

    def stop(self, node: Host) -> None:
        node.sh("kill $(cat /run/arbiter)")
        until("qctl to exit", lambda: not self.runs(node, "arbiter"), PATIENCE_S, 1)
        expect(not self.is_mounted(node), f"a clean stop has left the mount on {node.name}")

    def kill(self, node: Host) -> None:
        """Kills qctl, its keeper and its guard at once, so that none can end the descendant."""
        node.sh("""
            all="$(cat /run/arbiter /run/keeper) $(pidof cmd-guard)"
            kill -STOP $all; kill -KILL $all
        """)
        until("qctl to die", lambda: not self.runs(node, "arbiter"), PATIENCE_S, 1)
        expect(self.is_mounted(node) and self.runs(node, "descendant"), "nothing is left over")

    def runs(self, node: Host, process: str) -> bool:
        """Returns whether the process lives whose ID is in this file in /run."""
        return bool(node.run(f"cat /proc/$(cat /run/{process})/cmdline 2>/dev/null", check=False))

    def is_mounted(self, node: Host) -> bool:
        return f" {AT} " in node.sh("cat /proc/mounts")

    def timeline(self, node: Host) -> str:
        return node.sh("cat /run/timeline")

    def set_cables(self, node: Host, are_plugged: bool) -> None:
        for path in PORTALS:
            (node.plug if are_plugged else node.pull)(path)

    def until_waits(self, owner: Host, number: int) -> None:
        """Waits until the owner knows that the node with this number waits for the disk."""

        def waits() -> bool:
            disks = json.loads(owner.sh("qctl --json disk held"))["disks"]
            return any(number in disk["waiting"] for disk in disks)

        until(f"node {number} to wait", waits, PATIENCE_S, 1)

    def until_writes(self, node: Host, rows: int = 5) -> None:
        """Waits until this node has synced further rows. Fails if a start has missed any."""
        self.writer = ""
        until(f"a writer on {node.name}", lambda: self.writer == node.name, PATIENCE_S)
        expect(not self.losses, f"SAFETY VIOLATION: {self.losses}")
        goal = self.synced + rows
        until(f"{rows} rows from {node.name}", lambda: self.synced >= goal, PATIENCE_S)

    def keep_evidence(self) -> None:
        """Prints the end of each node's events and kernel log."""
        for node in self.nodes:
            with suppress(Failed, OSError):
                print(node.run("tail -n 40 /run/timeline; dmesg | tail -n 20", check=False))
