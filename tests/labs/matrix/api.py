"""A client of a node's HTTP interface, and a ledger of the changes that it got acknowledged."""

import http.client
import itertools
import json
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from matrix.checks import guarantee, until


class Client:
    def __init__(self, address: str | tuple[str, int]) -> None:
        """Takes the path of the node's socket, or a TCP address that leads to it."""
        self.address = address

    def request(self, path: str, body: object = None) -> dict[str, Any]:
        """Returns the response, which is empty if the request failed. A body makes it a POST.

        A response that is a list comes under the key "items".
        """
        family = socket.AF_UNIX if isinstance(self.address, str) else socket.AF_INET
        connection = http.client.HTTPConnection("qctl")
        connection.sock = socket.socket(family)
        connection.sock.settimeout(40)
        try:
            connection.sock.connect(self.address)
            if body is None:
                connection.request("GET", f"/v1{path}")
            else:
                connection.request("POST", f"/v1{path}", json.dumps(body))
            response = connection.getresponse()
            found = json.load(response) if response.status == 200 else {}
            return {"items": found} if isinstance(found, list) else dict(found)
        except (OSError, http.client.HTTPException):
            return {}
        finally:
            connection.close()

    def status(self) -> dict[str, Any]:
        return self.request("/status")


class Ledger:
    """Each change sets a new key, so a later change cannot hide the loss of an earlier one."""

    def __init__(self, pause_s: float, patience_s: float) -> None:
        self.pause_s, self.patience_s = pause_s, patience_s
        self.numbers = itertools.count()
        self.acknowledged: list[str] = []
        self.waits_s: list[float] = []

    @contextmanager
    def writing(self, client: Client) -> Iterator[None]:
        """Commits one change after the other in the background, and records each wait."""
        stop = threading.Event()
        writer = threading.Thread(target=self.write, args=[client, stop], daemon=True)
        self.waits_s = []
        writer.start()
        try:
            self.until_commits()
            yield
            self.until_commits()
        finally:
            stop.set()
            writer.join()

    def write(self, client: Client, stop: threading.Event) -> None:
        began = None
        while not stop.wait(self.pause_s):
            began = began or time.monotonic()
            key = f"apps/lab/{next(self.numbers)}"
            # With at_once, the log on the disk may be the only place that has the change.
            if client.request("/config", {"entries": {key: "1"}, "at_once": True}):
                self.waits_s.append(time.monotonic() - began)
                self.acknowledged.append(key)
                began = None

    def until_commits(self) -> None:
        # The first of the two may have been committed before this call.
        count = len(self.acknowledged) + 2
        until("a committed change", lambda: len(self.acknowledged) >= count, self.patience_s)

    def check(self, client: Client) -> None:
        expected, path = set(self.acknowledged), "/config?below=apps/lab&latest=true"
        found = until("a read of the changes", lambda: client.request(path), self.patience_s, 1)
        lost = sorted(expected - set(found))
        guarantee(not lost, f"acknowledged changes were lost: {lost}")
