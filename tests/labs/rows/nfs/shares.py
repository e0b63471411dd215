"""What the clients of one share report, and what the first client sees on its cable."""

import socket
import threading
import time
from collections import Counter
from itertools import pairwise

from matrix.checks import guarantee, say, until
from matrix.qemu.machine import Qemu
from rows.nfs.image import ROW_BYTES

PATIENCE_S = 300
ALL_PROTOCOLS = 3
ARP, IPV4 = b"\x08\x06", b"\x08\x00"
SYN_ACK = 0x12
STOLEN = "the rival got the lock"


class Share:
    """A file on which one client holds a lock and writes, while a rival asks for the lock."""

    def __init__(self, name: str, address: str, directory: str) -> None:
        self.name, self.address, self.directory = name, address, directory
        self.file = ""
        self.synced_at: list[float] = []
        self.rows = self.refusals = 0
        self.mishaps: Counter[str] = Counter()
        self.announcements: list[tuple[float, int]] = []
        self.connected_at: list[float] = []
        self.processes: list[tuple[Qemu, str]] = []

    def record(self, event: str, details: list[str]) -> None:
        if event == "synced":
            self.rows = int(details[0])
            self.synced_at.append(time.monotonic())
        elif event == "refused":
            self.refusals += 1
        else:
            self.mishaps[" ".join(details) or STOLEN] += 1

    def start(self, holder: Qemu, rival: Qemu | None) -> None:
        self.file, self.rows = f"rows{len(self.synced_at)}", 0
        self.mishaps.clear()
        self.launch(holder, "holder")
        until(f"a lock on {self.name}", lambda: self.rows or self.mishaps, PATIENCE_S)
        if rival:
            self.launch(rival, "rival")
        self.until_served()
        self.check_clients()

    def launch(self, client: Qemu, program: str) -> None:
        command = f"{program} {self.name} /mnt/{self.name}/{self.file} >/run/writers 2>&1"
        self.processes.append((client, client.sh(f"{command} & echo $!").strip()))

    def stop(self) -> None:
        for client, process in self.processes:
            client.sh(f"kill -9 {process} || true; while [ -e /proc/{process} ]; do sleep 1; done")
        self.processes.clear()

    def until_served(self) -> None:
        """Waits until both clients have had new replies, or something has gone wrong."""
        rows, refusals = self.rows + 3, self.refusals + 2 * (len(self.processes) - 1)

        def is_served() -> bool:
            return self.rows >= rows and self.refusals >= refusals

        until(f"the clients of {self.name}", lambda: is_served() or self.mishaps, PATIENCE_S)

    def check_clients(self) -> None:
        guarantee(not self.mishaps, f"{self.name}: {dict(self.mishaps)}")

    def check_rows(self, server: Qemu) -> None:
        """Checks that the server's disk has every row that was acknowledged."""
        rows = self.rows
        found = server.sh(f"head -c {rows * ROW_BYTES} {self.directory}/{self.file}").split()
        is_complete = found == [str(row + 1) for row in range(rows)]
        guarantee(is_complete, f"{self.name} lost some of {rows} synced writes")

    def report_pause(self, since: float, server: Qemu) -> None:
        pause_s = max(new - old for old, new in pairwise(self.synced_at) if new > since)
        ready = next(at for at, node in self.announcements if at > since and node == server.number)
        delay_s = next((at - ready for at in self.connected_at if at > ready), 0)
        say(f"the client paused for {pause_s:.1f} s, of which {delay_s:.1f} s to reconnect")


def watch_cable(client: Qemu, shares: dict[str, Share]) -> None:
    """Records when a server announces its address, and when it accepts the client's connection."""
    cable = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    cable.bind((client.port("lan"), ALL_PROTOCOLS))

    def watch() -> None:
        while frame := cable.recv(64):
            for share in list(shares.values()):
                address, kind = socket.inet_aton(share.address), frame[12:14]
                if kind == ARP and frame[28:32] == frame[38:42] == address:
                    # A machine's number is the last byte of its MAC address.
                    share.announcements.append((time.monotonic(), frame[11]))
                elif kind == IPV4 and frame[26:30] == address and frame[47] & SYN_ACK == SYN_ACK:
                    share.connected_at.append(time.monotonic())

    threading.Thread(target=watch, daemon=True).start()
