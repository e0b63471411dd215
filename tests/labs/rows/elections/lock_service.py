"""A lock service under `qctl elect`, which also reports if another process leads beside it.

Usage: lock_service.py DIRECTORY

A client sends one line of JSON on a connection to loopback, and gets one back. The service appends
its port and its terms to DIRECTORY/journal.
"""

import fcntl
import json
import os
import select
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

Message = dict[str, Any]
SIGKILL_BIT = 1 << 8
PF_EXITING = 4


def is_doomed(pid: int) -> bool:
    """Whether the process will never run its own code again, although it has not gone yet."""
    try:
        status = Path(f"/proc/{pid}/status").read_text().splitlines()
        flags = int(Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[6])
    except OSError:
        return True
    masks = [line.split()[1] for line in status if line.startswith(("SigPnd", "ShdPnd"))]
    return bool(flags & PF_EXITING) or any(int(mask, 16) & SIGKILL_BIT for mask in masks)


class Service:
    def __init__(self, directory: Path) -> None:
        self.qctl = socket.socket(fileno=int(os.environ["QCTL_ELECT_FD"]))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.directory = directory
        self.journal = (directory / "journal").open("a", buffering=1)
        # Locked from `elected` until `resign`. It stays locked while this process is stopped.
        self.claim = (directory / f"leading-{os.getpid()}").open("w")
        self.term: int | None = None
        self.unread = {self.qctl: b""}
        self.waiting: dict[int, tuple[socket.socket, Message]] = {}
        self.requests = 0

    def record(self, event: str, **fields: object) -> None:
        node = int(os.environ["QCTL_NODE"])
        common = {"event": event, "at": time.monotonic(), "node": node, "pid": os.getpid()}
        self.journal.write(json.dumps(common | fields) + "\n")

    def send(self, op: str, **fields: object) -> None:
        self.qctl.sendall(json.dumps({"op": op, **fields}).encode() + b"\n")

    def other_leaders(self) -> list[int]:
        found = []
        for path in self.directory.glob("leading-*"):
            pid = int(path.name.removeprefix("leading-"))
            with path.open() as claim:
                try:
                    fcntl.flock(claim, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:
                    found += [pid] if pid != os.getpid() and not is_doomed(pid) else []
        return found

    def on_message(self, message: Message) -> None:
        if message["event"] == "elected":
            self.term = message["term"]
            fcntl.flock(self.claim, fcntl.LOCK_EX)
            self.record("elected", term=self.term, beside=self.other_leaders())
        elif message["event"] == "ping":
            self.send("pong")
        elif message["event"] == "lost":
            self.term = None
            fcntl.flock(self.claim, fcntl.LOCK_UN)
            self.send("resign", term=message["term"])
            self.send("campaign", value=str(self.port))
            self.record("resigned", term=message["term"])
        elif message["event"] == "settled":
            self.send("get", key=self.waiting[message["id"]][1]["lock"], id=message["id"])
        elif "id" in message:
            self.reply(self.waiting.pop(message["id"])[0], message)

    def on_request(self, client: socket.socket, request: Message) -> None:
        if request["op"] != "settle" and request["term"] != self.term:
            self.reply(client, {"event": "error", "code": "not-leader"})
            return
        self.requests += 1
        self.waiting[self.requests] = (client, request)
        common = {"key": request["lock"], "id": self.requests}
        if request["op"] == "settle":
            self.send("settle", term=request["term"], id=self.requests)
        elif request["op"] == "acquire":
            self.send("compare-and-set", expected=None, value=request["owner"], **common)
        elif request["op"] == "release":
            self.send("compare-and-set", expected=request["owner"], value=None, **common)
        else:
            self.send("get", **common)

    def reply(self, client: socket.socket, message: Message) -> None:
        with client, suppress(OSError):
            client.sendall(json.dumps(message).encode() + b"\n")

    def receive(self, source: socket.socket) -> None:
        data = source.recv(1 << 16)
        *lines, self.unread[source] = (self.unread[source] + data).split(b"\n")
        if source is self.qctl:
            if not data:
                sys.exit(1)
            for line in lines:
                self.on_message(json.loads(line))
        elif lines or not data:
            del self.unread[source]
            for line in lines:
                self.on_request(source, json.loads(line))

    def run(self) -> None:
        self.record("started", port=self.port, keeper=os.getppid())
        self.send("campaign", value=str(self.port))
        while True:
            for source in select.select([*self.unread, self.listener], [], [])[0]:
                if source is self.listener:
                    self.unread[source.accept()[0]] = b""
                else:
                    self.receive(source)


if __name__ == "__main__":
    Service(Path(sys.argv[1])).run()
