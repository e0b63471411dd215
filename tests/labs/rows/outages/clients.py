"""The clients that judge the setups: of the lab's web server, of PostgreSQL, and of a guest."""

import itertools
import socket
import struct
import threading
import time
from collections.abc import Iterator

from app import PAGE_BYTES
from nested import parse_report
from pace import NATIVE, Pace
from polling import Client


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


class Connection:
    """Speaks PostgreSQL's simple protocol. An error or a warning raises OSError."""

    def __init__(self, address: str, timeout_s: float) -> None:
        self.socket = socket.create_connection((address, 5432), NATIVE.connect_s)
        self.socket.settimeout(timeout_s)
        self.input = self.socket.makefile("rb")
        self.exchange(b"", b"\0\3\0\0user\0postgres\0\0")

    def exchange(self, kind: bytes, body: bytes) -> list[str]:
        self.socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        rows = []
        while len(head := self.input.read(5)) == 5:
            body = self.input.read(struct.unpack("!I", head[1:])[0] - 4)
            if head[:1] in b"EN":
                raise OSError(body)
            if head[:1] == b"D":
                rows.append(body[6:].decode())
            if head[:1] == b"Z":
                return rows
        raise OSError("the connection has ended")

    def ask(self, sql: str) -> list[str]:
        """Returns the first column of each row."""
        return self.exchange(b"Q", sql.encode() + b"\0")

    def close(self) -> None:
        self.input.close()
        self.socket.close()


class DatabaseClient(Client):
    """Inserts numbers, and adds those that are acknowledged to a set."""

    numbers: Iterator[int] = itertools.count()

    def __init__(self, address: str, acknowledged: set[int]) -> None:
        self.acknowledged = acknowledged
        self.connection: Connection | None = None
        super().__init__(address, 5432)

    def ask(self) -> str:
        number = next(self.numbers)
        try:
            self.connection = self.connection or Connection(self.server[0], NATIVE.timeout_s)
            # The row is larger than a packet on its way to a standby.
            [node] = self.connection.ask(
                f"INSERT INTO numbers VALUES ({number}, repeat('x', 1600)) "
                "RETURNING current_setting('lab.node')"
            )
        except OSError as error:
            if self.connection:
                self.connection.close()
            self.connection = None
            if isinstance(error, TimeoutError):
                return ""
            # Each refused connection costs the server a process.
            time.sleep(0.1)
            return ""
        self.acknowledged.add(number)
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
