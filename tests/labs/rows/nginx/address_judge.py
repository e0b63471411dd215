"""Judges a floating address from the LAN, without asking any host what it believes."""

import math
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import NamedTuple

from matrix.checks import guarantee, until
from matrix.network import CLIENT_NUMBER, address, ip, mac
from matrix.polling import Client

ADDRESS = address("lan", 50)
PAGE = "the site\n"
ARP = b"\x08\x06"
ARP_PAUSE_S, TCP_PAUSE_S, PAGE_PAUSE_S = 0.02, 0.1, 0.2
# No address moves to another host and back within this time.
ROUND_TRIP_S = 1.0
STEADY_S = 2.0
# More than --check-start, which applies if nginx hangs before its first check.
PATIENCE_S = 300


class Answer(NamedTuple):
    """The host had the address at some moment between these two times."""

    host: int
    sent: float
    received: float


class Judge:
    """Asks everybody by ARP, connects to the address on each host, and fetches the page."""

    def __init__(self, hosts: list[int], pace: int) -> None:
        """`pace` multiplies the pauses between probes, which would overload an emulated host."""
        self.pace, self.lock = pace, threading.Lock()
        self.requests: list[float] = []
        self.first_to_answer: dict[int, int] = {}
        self.recent = deque[Answer]()
        self.violations: list[str] = []
        self.excused_until = dict.fromkeys(hosts, 0.0)
        self.owner = 0
        self.wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self.wire.bind(("lan", int.from_bytes(ARP)))
        ip("link set lan promisc on")
        probes: list[Callable[[], None]] = [self.ask_by_arp, self.listen]
        for host in hosts:
            source = address("lan", CLIENT_NUMBER + host)
            ip(
                f"address add {source}/24 dev lan",
                f"neighbour replace {address('lan', host)} lladdr {mac('lan', host)} dev lan",
                f"route add {ADDRESS} via {address('lan', host)} table {host}",
                f"rule add from {source} table {host}",
            )
            probes.append(partial(self.connect, host, source))
        for probe in probes:
            threading.Thread(target=probe, daemon=True).start()
        self.visitor = Client(ADDRESS, 80, PAGE_PAUSE_S * pace, timeout_s=pace)

    def ask_by_arp(self) -> None:
        """A reply repeats the sender's hardware address, so that carries the request's number."""
        head = b"\xff" * 6 + b"\x02\0\0\0\0\xfa" + ARP + bytes.fromhex("0001 0800 06 04 0001")
        tail = socket.inet_aton(address("lan", 250)) + bytes(6) + socket.inet_aton(ADDRESS)
        while True:
            sender = b"\x06\0" + len(self.requests).to_bytes(4)
            self.requests.append(time.monotonic())
            self.wire.send(head + sender + tail)
            time.sleep(ARP_PAUSE_S * self.pace)

    def listen(self) -> None:
        while True:
            frame = self.wire.recv(128)
            if frame[20:22] == b"\0\2" and frame[32:34] == b"\x06\0":
                # A host's number is the last byte of its MAC address.
                request, host = int.from_bytes(frame[34:38]), frame[27]
                self.record(Answer(host, self.requests[request], time.monotonic()), request)

    def connect(self, host: int, source: str) -> None:
        """A refusal is an answer too: a host without the address says nothing."""
        pause = TCP_PAUSE_S * self.pace
        while True:
            sent = time.monotonic()
            with suppress(OSError):
                with suppress(ConnectionRefusedError):
                    socket.create_connection((ADDRESS, 80), 2 * pause, (source, 0)).close()
                self.record(Answer(host, sent, time.monotonic()))
            time.sleep(pause)

    def record(self, answer: Answer, request: int | None = None) -> None:
        with self.lock:
            if answer.sent < self.excused_until[answer.host]:
                return
            self.owner = host = answer.host
            if request is not None:
                if (first := self.first_to_answer.setdefault(request, host)) != host:
                    self.accuse("ARP", first, host, answer.sent)
                return
            while self.recent and self.recent[0].sent < answer.received - ROUND_TRIP_S * self.pace:
                self.recent.popleft()
            own = next((one for one in self.recent if one.host == host), answer)
            for other in list(self.recent):
                if other.host != host and own.received < other.sent < other.received < answer.sent:
                    self.accuse("TCP", host, other.host, other.sent)
                    self.recent.remove(other)
            self.recent.append(answer)

    def accuse(self, protocol: str, one: int, other: int, sent: float) -> None:
        text = f"hosts {one} and {other} have both answered by {protocol}"
        for host in one, other:
            if 0 <= (late := sent - self.excused_until[host]) < 10:
                text += f", {late * 1000:.0f} ms after host {host} ran again"
        self.violations.append(text)

    @contextmanager
    def excusing(self, host: int) -> Iterator[None]:
        self.excused_until[host] = math.inf
        yield
        self.excused_until[host] = time.monotonic()

    def until_served(self, other_than: int = 0) -> None:
        """Waits for an unbroken run of right pages, whose requests are all sent from now on."""
        began, attempts = time.time(), self.visitor.attempts

        def is_served() -> bool:
            guarantee(not self.violations, "; ".join(self.violations[:3]))
            for one in reversed(attempts):
                if one.sent < began or one.node != PAGE:
                    break
                if attempts[-1].sent - one.sent >= STEADY_S:
                    return self.owner != other_than
            return False

        until("the page to be served at the address", is_served, PATIENCE_S)
