#!/usr/bin/env python3
"""Raises a stored counter once a second, on whichever host leads.

qctl elect --create-log DISK -- python3 counter.py
"""

import json
import os
import select
import socket
import sys

qctl = socket.socket(fileno=int(os.environ["QCTL_ELECT_FD"]))
# Without a buffer, `select` sees every line that has not been read.
lines = qctl.makefile("rb", buffering=0)


def send(op: str, **fields: object) -> None:
    qctl.sendall(json.dumps({"op": op, **fields}).encode() + b"\n")


def main() -> None:
    term, count = None, 0
    name = f"{socket.gethostname()}:{os.getpid()}"
    send("observe")
    send("campaign", value=name)
    while True:
        # A leader waits for qctl instead of sleeping, so that it sees `lost` at once.
        if not select.select([qctl], [], [], 1 if term else None)[0]:
            send("get", key="count")
            continue
        message = json.loads(lines.readline())
        match message["event"]:
            case "elected":
                term = message["term"]
                send("get", key="count")
            case "ping":
                send("pong")
            case "lost":
                term = None  # Stop the leader's work first, and only then resign.
                send("resign", term=message["term"])
                send("campaign", value=name)
            case "value" if term:
                count = int(message["value"] or 0) + 1
                send("compare-and-set", key="count", expected=message["value"], value=str(count))
            case "written" if term:
                print(f"count {count} in term {term}", flush=True)
            case "leader" if message["leader"]:
                print(f"the leader is {message['leader']['value']}", flush=True)
            case "error":
                print(message["message"], file=sys.stderr)


main()
