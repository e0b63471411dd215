"""Judges a floating address from the LAN, without asking any host what it believes."""

import math
import socket
import threading
import time
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from lab import until
from machines import ip
from polling import Client
from relayed_target import in_background

LAN = "10.0.0"
ADDRESS = f"{LAN}.50"
ARP = b"\x08\x06"
ARP_PAUSE_S = 0.02
TCP_PAUSE_S = 0.1
PAGE_PAUSE_S = 0.2
# No address moves to another host and back within this time.
ROUND_TRIP_S = 1.0
STEADY_S = 2.0


def mac(number: int) -> str:
    return f"52:54:00:00:00:{number + 10:02x}"


class Answer(NamedTuple):
    """The host had the address at some moment between these two times."""

    host: int
    sent: float
    received: float


class Visitor(Client):
    """An ordinary client, with its kernel's ARP cache, and the patience for an emulated host."""

    def ask(self) -> str:
        timeout = 5 * self.pause_s
        with suppress(OSError), socket.create_connection(self.server, timeout) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            with connection.makefile("rb") as response:
                return response.read(4096).partition(b"\r\n\r\n")[2].decode()
        return ""


class Judge:
    """Asks everybody by ARP, connects to the address on each host, and fetches the page."""

    def __init__(self, hosts: list[int], page: str, pace: int) -> None:
        """`pace` multiplies the pauses between probes, which would overload an emulated host."""
        self.page, self.pace, self.lock = page, pace, threading.Lock()
        self.requests: list[float] = []
        self.first_to_answer: dict[int, int] = {}
        self.recent = deque[Answer]()
        self.counts = Counter[str]()
        self.violations: list[str] = []
        self.excused_until = dict.fromkeys(hosts, 0.0)
        self.owner = 0
        ip([f"address add {LAN}.100/24 dev lan"])
        ip(["link set lan address 02:00:00:00:00:64 promisc on"])
        for host in hosts:
            ip([
                f"address add {LAN}.{100 + host}/24 dev lan",
                f"neighbour add {LAN}.{host} lladdr {mac(host)} dev lan",
                f"route add {ADDRESS} via {LAN}.{host} table {host}",
                f"rule add from {LAN}.{100 + host} table {host}",
            ])
            in_background(self.connect, host)
        self.wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self.wire.bind(("lan", int.from_bytes(ARP)))
        in_background(self.ask_by_arp)
        in_background(self.listen, {mac(host): host for host in hosts})
        self.visitor = Visitor(ADDRESS, 80, PAGE_PAUSE_S * pace)

    def ask_by_arp(self) -> None:
        """A reply repeats the sender's hardware address, so that carries the request's number."""
        head = b"\xff" * 6 + b"\x02\0\0\0\0\xfa" + ARP + bytes.fromhex("0001 0800 06 04 0001")
        tail = socket.inet_aton(f"{LAN}.250") + bytes(6) + socket.inet_aton(ADDRESS)
        while True:
            sender = b"\x06\0" + len(self.requests).to_bytes(4)
            self.requests.append(time.monotonic())
            self.wire.send(head + sender + tail)
            time.sleep(ARP_PAUSE_S * self.pace)

    def listen(self, hosts: dict[str, int]) -> None:
        while True:
            frame = self.wire.recv(128)
            if frame[20:22] == b"\0\2" and frame[32:34] == b"\x06\0":
                request, host = int.from_bytes(frame[34:38]), hosts[frame[22:28].hex(":")]
                self.record(Answer(host, self.requests[request], time.monotonic()), request)

    def connect(self, host: int) -> None:
        """A refusal is an answer too: a host without the address says nothing."""
        source, pause = (f"{LAN}.{100 + host}", 0), TCP_PAUSE_S * self.pace
        while True:
            sent = time.monotonic()
            with suppress(OSError):
                with suppress(ConnectionRefusedError):
                    socket.create_connection((ADDRESS, 80), 2 * pause, source).close()
                self.record(Answer(host, sent, time.monotonic()))
            time.sleep(pause)

    def record(self, answer: Answer, request: int | None = None) -> None:
        protocol, host = "TCP" if request is None else "ARP", answer.host
        with self.lock:
            if answer.sent < self.excused_until[host]:
                self.counts["excused"] += 1
                return
            self.counts[protocol] += 1
            self.owner = host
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

    def take_violations(self) -> list[str]:
        with self.lock:
            found, self.violations = self.violations, []
        return found

    def until_served(self, seconds: float, other_than: int = 0) -> None:
        """Waits for an unbroken run of right pages, whose requests are all sent from now on."""
        began = time.time()

        def is_served() -> bool:
            attempts = self.visitor.attempts
            for one in reversed(attempts):
                if one.sent < began or one.node != self.page:
                    break
                if attempts[-1].sent - one.sent >= STEADY_S:
                    return self.owner != other_than
            return False

        until("the page to be served at the address", is_served, seconds)

    def longest_outage(self, since: float) -> float:
        attempts = self.visitor.attempts
        times = [one.ended for one in attempts if one.ended > since and one.node == self.page]
        return max(later - earlier for earlier, later in zip([since, *times], times, strict=False))
