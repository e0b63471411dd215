"""Members of etcd on loopback, and a client of their HTTP gateway."""

import http.client
import json
import os
import socket
import subprocess
from base64 import b64encode
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from matrix.checks import Failed, expect, until


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


class Member:
    """A connection to one member of etcd."""

    def __init__(self, port: int, process: int) -> None:
        self.port, self.process = port, process
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)

    def call(self, path: str, **request: object) -> dict[str, Any]:
        self.connection.request("POST", f"/v3/{path}", json.dumps(request).encode())
        response = self.connection.getresponse()
        reply = dict(json.load(response))
        expect(response.status == 200, f"etcd has replied {reply}")
        return reply

    def leads(self) -> bool:
        with suppress(OSError, Failed):
            status = self.call("maintenance/status")
            return bool(status.get("leader") == status["header"]["member_id"])
        self.connection.close()
        return False


def start_etcd(work: Path, stack: ExitStack, members: int) -> Member:
    """Starts the members, and returns their leader."""
    with ExitStack() as reserved:
        listeners = (socket.create_server(("127.0.0.1", 0)) for _ in range(2 * members))
        ports = [reserved.enter_context(listener).getsockname()[1] for listener in listeners]
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    cluster = ",".join(f"m{index}={url}" for index, url in enumerate(urls[members:]))
    started = []
    for index, (client, peer) in enumerate(zip(urls[:members], urls[members:], strict=True)):
        command = ["etcd", f"--name=m{index}", f"--data-dir={work}/m{index}"]
        command += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        command += [f"--initial-cluster={cluster}"]
        member = stack.enter_context(
            subprocess.Popen(command, stderr=subprocess.DEVNULL, env={"PATH": os.environ["PATH"]})
        )
        stack.callback(member.kill)
        started.append(Member(ports[index], member.pid))
    leader: Member = until("etcd's leader", lambda: next(filter(Member.leads, started), None))
    return leader
