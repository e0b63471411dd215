"""A connection to PostgreSQL, and a client that records the commits that it got acknowledged."""

import itertools
import socket
import struct
import time
from collections.abc import Iterator

from matrix.polling import PAUSE_S, Client

# A packet to an address that is moving is lost, which would add to the measured outage.
CONNECT_S = 0.2
NUMBERS_TABLE = "CREATE TABLE numbers (n bigint, filler text)"


class Connection:
    """Speaks PostgreSQL's simple protocol. An error or a warning raises OSError."""

    def __init__(
        self, address: str, timeout_s: float, port: int = 5432, user: str = "postgres"
    ) -> None:
        self.socket = socket.create_connection((address, port), CONNECT_S)
        self.socket.settimeout(timeout_s)
        # A connection to a dead machine ends soon, even if a commit may wait for long.
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL:
            self.socket.setsockopt(socket.IPPROTO_TCP, option, 1)
        self.input = self.socket.makefile("rb")
        self.exchange(b"", f"\0\3\0\0user\0{user}\0database\0postgres\0\0".encode())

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
        """Returns the rows of a query that has one column."""
        return self.exchange(b"Q", sql.encode() + b"\0")

    def close(self) -> None:
        self.input.close()
        self.socket.close()


class DatabaseClient(Client):
    """Inserts numbers into `NUMBERS_TABLE`, and adds those that are acknowledged to a set.

    The node that answers is the server's setting `lab.node`, or else "db".
    """

    numbers: Iterator[int] = itertools.count(1)

    def __init__(
        self,
        address: str,
        acknowledged: set[int],
        port: int = 5432,
        pause_s: float = PAUSE_S,
        timeout_s: float = 1,
        row_bytes: int = 1600,
    ) -> None:
        """By default, a row is larger than a packet on its way to a standby."""
        self.acknowledged, self.row_bytes = acknowledged, row_bytes
        self.connection: Connection | None = None
        super().__init__(address, port, pause_s, timeout_s)

    def ask(self) -> str:
        number, (address, port) = next(self.numbers), self.server
        try:
            self.connection = self.connection or Connection(address, self.timeout_s, port)
            [node] = self.connection.ask(
                f"INSERT INTO numbers VALUES ({number}, repeat('x', {self.row_bytes})) "
                "RETURNING coalesce(current_setting('lab.node', true), 'db')"
            )
        except OSError as error:
            if self.connection:
                self.connection.close()
            self.connection = None
            if not isinstance(error, TimeoutError):
                # Each refused connection costs the server a process.
                time.sleep(0.1)
            return ""
        self.acknowledged.add(number)
        return node
