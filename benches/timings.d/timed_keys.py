"""The rows of keys in a cluster's database and in an election, beside one member of etcd."""

import json
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from matrix.checks import expect
from rows.elections.etcd_members import Member, encoded, start_etcd
from timed_cluster import Api, start_node
from timed_toolkit import serve
from timing import RECORD_BYTES, Bench, timed

# Only the program of `qctl elect` has the socket, so this one sends it back, and waits.
SEND_SOCKET = """import os, socket
parent = socket.socket(fileno=0)
socket.send_fds(parent, [b"."], [int(os.environ["QCTL_ELECT_FD"])])
parent.recv(1)"""


class Leader:
    """The only candidate of an election."""

    def __init__(self, bench: Bench, url: str, stack: ExitStack) -> None:
        words = [bench.qctl, "elect", url, "--create-log", "--events=none", "--health-timeout=10m"]
        ours, theirs = socket.socketpair()
        with theirs:
            program = [*words, "--", sys.executable, "-c", SEND_SOCKET]
            self.process = stack.enter_context(subprocess.Popen(program, stdin=theirs.fileno()))
        descriptor = socket.recv_fds(stack.enter_context(ours), 1, 1)[1][0]
        self.socket = stack.enter_context(socket.socket(fileno=descriptor))
        self.lines = stack.enter_context(self.socket.makefile())
        self.call("campaign")

    def call(self, op: str, **request: object) -> dict[str, Any]:
        self.socket.sendall(json.dumps({"op": op, **request}).encode() + b"\n")
        while (reply := dict(json.loads(self.lines.readline())))["event"] == "ping":
            pass
        expect(reply["event"] not in ("error", "lost"), f"qctl has replied {reply}")
        return reply

    def list_all(self) -> None:
        page = self.call("list")
        while page["more"]:
            page = self.call("list", after=page["entries"][-1]["key"])


def requests(etcd: Member, api: Api, leader: Leader, dice: Random) -> dict[str, Any]:
    """For each verb, how etcd, the HTTP API and `elect` do it for one key."""

    def value() -> str:
        return dice.randbytes(RECORD_BYTES // 2).hex()

    return {
        "put": [
            lambda key: etcd.call("kv/put", key=encoded(key), value=encoded(value())),
            lambda key: api.call("/config", {"entries": {f"apps/{key}": value()}}),
            lambda key: leader.call("put", key=key, value=value()),
        ],
        "get": [
            lambda key: etcd.call("kv/range", key=encoded(key)),
            lambda key: api.call(f"/config?below=apps/{key}"),
            lambda key: leader.call("get", key=key),
        ],
        "list": [
            lambda _: etcd.call("kv/range", key=encoded("k"), range_end=encoded("l")),
            lambda _: api.call("/config?below=apps"),
            lambda _: leader.list_all(),
        ],
    }


def for_each(request: Callable[[str], object], names: list[str]) -> None:
    for name in names:
        request(name)


def keys(bench: Bench, work: Path, dice: Random, stack: ExitStack) -> None:
    etcd = start_etcd(work, stack, members=1)
    leader, node = Leader(bench, serve(bench, work, stack), stack), start_node(bench, stack)
    verbs = requests(etcd, Api(node), leader, dice)
    servers = {"HTTP": node.service(), "elect": leader.process.pid}
    for count in 10, 300, 3_000:
        names = [f"k{number}" for number in dice.sample(range(count), count)]
        for verb, (of_etcd, *ours) in verbs.items():
            asked = names[:1] if verb == "list" else names
            theirs = timed(partial(for_each, of_etcd, asked), etcd.process)
            for (interface, server), request in zip(servers.items(), ours, strict=True):
                cost = timed(partial(for_each, request, asked), server)
                bench.row(f"{interface}: {verb}", count, cost, "etcd", theirs)
