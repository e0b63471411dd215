"""A client that polls an address, and the comparison of what it saw with `qctl history`."""

import socket
import threading
import time
from itertools import groupby
from typing import Any, NamedTuple

PAUSE_S = 0.02
TIMEOUT_S = 0.2
# The accuracy that docs/operate/history.md promises.
ACCURACY_S = 0.3


class Attempt(NamedTuple):
    sent: float
    ended: float
    # The node that answered, or "" if the request failed.
    node: str


class Downtime(NamedTuple):
    """The client's estimate in seconds, and the limits that its polling leaves open."""

    seconds: float
    least: float
    most: float


class Client:
    """Asks a server, whose page is its node's name, until the lab ends."""

    def __init__(
        self, address: str, port: int, pause_s: float = PAUSE_S, timeout_s: float = TIMEOUT_S
    ) -> None:
        self.server, self.pause_s, self.timeout_s = (address, port), pause_s, timeout_s
        self.attempts: list[Attempt] = []
        threading.Thread(target=self.poll, daemon=True).start()

    def poll(self) -> None:
        while True:
            sent, node = time.time(), self.ask()
            self.attempts.append(Attempt(sent, time.time(), node))
            time.sleep(self.pause_s)

    def ask(self) -> str:
        try:
            with socket.create_connection(self.server, self.timeout_s) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                with connection.makefile("rb") as response:
                    head, _, body = response.read(4096).partition(b"\r\n\r\n")
        except OSError:
            return ""
        return body.decode() if head.split()[1:2] == [b"200"] else ""

    def answer(self, since: float, other_than: str = "") -> Attempt | None:
        """The first request since then that a node has answered."""
        answers = (one for one in self.attempts if one.node not in ("", other_than))
        return next((one for one in answers if one.sent >= since), None)

    def downtime(self, since: float) -> Downtime:
        """The sum of the outages that have ended since then."""
        runs = [list(run) for _, run in groupby(self.attempts[:], lambda one: one.node)]
        seconds = least = most = 0.0
        for index, run in enumerate(runs[:-1]):
            following = runs[index + 1][0]
            if following.sent < since or not following.node:
                continue
            if run[0].node:
                # A move can fit between two requests.
                most += following.ended - run[-1].sent
            elif index > 0:
                seconds += following.sent - run[0].sent
                least += max(0, run[-1].sent - run[0].ended)
                most += following.ended - runs[index - 1][-1].sent
        return Downtime(seconds, least, most)


def describe(entries: list[dict[str, Any]]) -> str:
    words = {"upper": "at most ", "lower": "at least ", None: ""}
    texts = [
        f"{words[entry.get('bound')]}{entry['length_ms'] / 1000:.2f} s ({entry['cause']})"
        for entry in entries
    ]
    return " + ".join(texts) or "nothing"


def is_true(entries: list[dict[str, Any]], seen: Downtime) -> bool:
    """Whether entries of the history, taken together, agree with the client."""
    stated = sum(entry["length_ms"] for entry in entries) / 1000
    bounds = {entry.get("bound") for entry in entries}
    slack = ACCURACY_S * len(entries)
    # An entry that is only a lower bound leaves the sum without an upper one, and the reverse.
    certain = sum(entry["length_ms"] for entry in entries if entry.get("bound") != "upper") / 1000
    is_too_short = "lower" not in bounds and stated + slack < seen.least
    return not is_too_short and certain - slack <= seen.most
