"""Two nodes that run a writer under `qctl arbitrate`, and the record of the rows that it synced."""

import re

from matrix.checks import expect, guarantee, until
from matrix.qemu import parts
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San
from matrix.qemu.transports import Iscsi, Nvme
from matrix.rows import setup

PATIENCE_S = 300
AT = "/srv/db"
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
NODE = parts.EXT4 + Image("kpartx", files={"bin/writer": WRITER}, on_boot=f"mkdir -p {AT}")
# Each row has a LUN of its own, because a disk can stay reserved after it.
LUNS = range(1, 8)
TRANSPORTS = {"iscsi": Iscsi(LUNS, NODE), "nvme": Nvme(NODE)}
TIMELINE = "/var/log/timeline"


class Contenders(San):
    """The nodes form no cluster."""

    def __init__(self, transport: str) -> None:
        super().__init__(TRANSPORTS[transport])
        is_iscsi = transport == "iscsi"
        self.unused = [f"/dev/mapper/lun{lun}" if is_iscsi else Nvme.disk for lun in LUNS]
        self.disk = self.device = self.unused.pop()
        self.synced = 0
        # The node of each synced row.
        self.writers: list[str] = []
        self.losses: list[str] = []
        for node in self.nodes:
            node.listeners.append(self.record)
        self.boot()

    def record(self, line: str) -> None:
        event, node, number = line.split()
        if event == "synced":
            self.synced = max(self.synced, int(number))
            self.writers.append(node)
        elif int(number) < self.synced:
            self.losses.append(f"{node} has found {number} of {self.synced} synced rows")

    def format(self, suffix: str = "") -> None:
        """Begins a row with a new file system, on the disk or on the partition with this suffix."""
        self.device, self.synced = self.disk + suffix, 0
        self.nodes[0].sh(f"/sbin/mke2fs -qF -t ext4 -b 4096 -O has_journal,extent {self.device}")
        for node in self.nodes:
            node.sh(f": >{TIMELINE}")

    def begin(self, options: str = "--again --freeze-for 90s") -> tuple[Qemu, Qemu]:
        """Returns an owner that writes, and a standby."""
        owner, standby = self.nodes
        self.format()
        self.contend(owner, options)
        self.until_writes(owner)
        self.contend(standby, options)
        self.until_event(standby, " waiting ")
        expect(not self.count(standby, "failed to flush"), "a standby reports lost writes")
        return owner, standby

    def line(self, node: Qemu, options: str = "") -> str:
        options += f" --node {node.number} --profile classic {self.transport.create_options}"
        return f"qctl arbitrate {self.disk} {options} --mount {self.device}:{AT} -- writer"

    def contend(self, node: Qemu, options: str = "--again --freeze-for 90s") -> None:
        node.sh(f"{self.line(node, options)} >>{TIMELINE} 2>&1 & echo $! >/run/arbiter")

    def stop(self, node: Qemu) -> None:
        node.sh("kill $(cat /run/arbiter)")
        until("qctl to exit", lambda: not self.runs(node, "arbiter"), PATIENCE_S, 1)
        expect(not self.is_mounted(node), f"a clean stop has left the mount on {node.name}")

    def runs(self, node: Qemu, process: str) -> bool:
        """Returns whether the process lives whose ID is in this file in /run."""
        return bool(node.attempt(f"id=$(cat /run/{process}); cat /proc/$id/cmdline").stdout)

    def is_mounted(self, node: Qemu) -> bool:
        return f" {AT} " in node.sh("cat /proc/mounts")

    def count(self, node: Qemu, pattern: str) -> int:
        """Counts a pattern, which may span lines, in what qctl has printed during this row."""
        return len(re.findall(pattern, node.sh(f"cat {TIMELINE}"), re.DOTALL))

    def until_event(self, node: Qemu, pattern: str, times: int = 1) -> None:
        what = f"{pattern} on {node.name}"
        until(what, lambda: self.count(node, pattern) >= times, PATIENCE_S, 1)

    def until_writes(self, node: Qemu, rows: int = 5) -> None:
        """Waits until this node has synced further rows. Fails if a start has missed any."""
        first = len(self.writers)
        what = f"{rows} rows from {node.name}"
        until(what, lambda: self.writers[first:].count(node.name) > rows, PATIENCE_S)
        guarantee(not self.losses, f"synced rows were lost: {self.losses}")

    def finish(self) -> None:
        for node in self.nodes:
            if self.runs(node, "arbiter"):
                self.stop(node)
        self.until_connected()
        self.disk = self.unused.pop() if self.unused else ""

    def check_file_system(self, node: Qemu) -> None:
        self.stop(node)
        node.sh(f"/sbin/e2fsck -fn {self.device}")


def download() -> None:
    for transport in TRANSPORTS.values():
        transport.download()


@setup(prepare=download, heavy=True, after=Contenders.finish, transport=TRANSPORTS)
def mounts(transport: str) -> Contenders:
    return Contenders(transport)
