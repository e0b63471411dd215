"""The clients that judge the applications: of the lab's web server, and of a guest."""

import socket
import threading

from matrix.polling import Client
from matrix.qemu.nested import parse_report

from rows.outages.app import PAGE_BYTES
from rows.outages.pace import NATIVE, Pace


class WebClient(Client):
    def __init__(self, address: str, port: int, pace: Pace = NATIVE) -> None:
        self.acknowledged: set[int] = set()
        self.pace = pace
        super().__init__(address, port, pace.pause_s)

    def ask(self) -> str:
        try:
            with socket.create_connection(self.server, self.pace.connect_s) as connection:
                connection.settimeout(self.pace.timeout_s)
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                with connection.makefile("rb") as response:
                    head, _, page = response.read().partition(b"\r\n\r\n")
        except OSError:
            return ""
        if head.split()[1:2] != [b"200"] or len(page) < PAGE_BYTES:
            return ""
        node, number = page.decode().split()
        self.acknowledged.add(int(number))
        return node


class GuestClient(Client):
    """Listens to the guest's serial port on every node. Each synced write counts as an answer."""

    def __init__(self, pace: Pace) -> None:
        self.pace, self.news = pace, threading.Condition()
        # The number of each write and its writer, which is a node's name and a boot of the guest.
        self.writes: list[tuple[int, str]] = []
        self.writers: dict[str, str] = {}
        self.losses: list[str] = []
        super().__init__("", 0, pace.pause_s)

    def hear(self, node: str, line: str) -> None:
        if not (report := parse_report(line)):
            return
        is_boot, number = report
        with self.news:
            if not is_boot:
                self.writes.append((number, self.writers[node]))
                self.news.notify()
                return
            self.writers[node] = f"{node}/{len(self.writes)}"
            if self.writes and number < (highest := max(self.writes)[0]):
                self.losses.append(f"a boot on {node} found {number} of {highest} writes")

    def ask(self) -> str:
        with self.news:
            has_news = self.news.wait(self.pace.timeout_s)
            return self.writes[-1][1].partition("/")[0] if has_news else ""
