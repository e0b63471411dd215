"""An iSCSI target with two portals on loopback, and relays through which a lab cuts its paths."""

import json
import os
import re
import shutil
import socket
import subprocess
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from matrix.checks import until
from matrix.lab import lab

TARGET = "iqn.2026-01.test:disk"
# The headers of the iSCSI commands WRITE and SYNCHRONIZE CACHE.
WRITE = re.compile(rb"[\x01\x41][\x20-\x27\xa0-\xa7]\0{3}.{3}\0{8}.{16}[\x2a\x8a]", re.DOTALL)
FLUSH = re.compile(rb"[\x01\x41][\x80-\x87]\0{14}.{4}\0{4}.{8}[\x35\x91]", re.DOTALL)


def in_background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Target:
    def __init__(self, qctl: str, work: Path, size: str = "4MiB") -> None:
        self.size = size
        self.qctl, self.blocks, self.log = qctl, work / "blocks", work / "target"
        self.portals = ["127.0.0.1:0", "127.0.0.2:0"]
        self.cache = threading.Condition()
        self.is_doomed = False
        self.durable: bytes | None = None
        self.lossy_cuts = 0
        self.start()

    def start(self) -> None:
        command = [self.qctl, "--json", "target", "serve", "--accept-no-authentication"]
        command += [f"--file={self.blocks}", f"--size={self.size}"]
        command += [f"--iqn={TARGET}", *(f"--listen={portal}" for portal in self.portals)]
        with self.log.open("w") as output:
            self.process = subprocess.Popen(command, stdout=output)
        until("the target to listen", lambda: "\n" in self.log.read_text())
        self.url = str(json.loads(self.log.read_text().splitlines()[0])["url"])
        self.portals = self.url.split("/")[2].split(",")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def admit(self, data: bytes) -> None:
        with self.cache:
            if self.is_doomed and self.durable is None and WRITE.search(data):
                self.durable = self.blocks.read_bytes()
            self.cache.wait_for(lambda: self.durable is None or not FLUSH.search(data))

    def lose_cache(self) -> None:
        self.kill()
        with self.cache:
            assert self.durable is not None
            self.lossy_cuts += self.blocks.read_bytes() != self.durable
            self.blocks.write_bytes(self.durable)
            self.is_doomed, self.durable = False, None
            self.cache.notify_all()
        self.start()

    def read_log(self, verb: str) -> str:
        command = [self.qctl, "--json", "--initiator=iqn.2026-01.test:operator", "log", verb]
        return subprocess.check_output([*command, self.url], text=True)


class Relay:
    def __init__(self, target: Target, portal: str) -> None:
        self.target = target
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.is_up = threading.Event()
        self.is_up.set()
        in_background(self.accept, *portal.split(":"))

    def accept(self, host: str, port: str) -> None:
        while True:
            with suppress(OSError):
                near, far = self.listener.accept()[0], socket.create_connection((host, int(port)))
                in_background(self.forward, near, far)
                in_background(self.forward, far, near)

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                self.is_up.wait()
                self.target.admit(data)
                sink.sendall(data)
        self.is_up.wait()
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)


def host_environment(work: Path, number: int) -> dict[str, str]:
    return {
        "PATH": os.environ["PATH"],
        "QCTL_INITIATOR": f"iqn.2026-01.test:node{number}",
        "QCTL_HOST_FILES": str(work / f"node{number}"),
    }


class Host:
    """Runs one command. A relay that is cut holds its data back, so old writes arrive late."""

    command: list[str]

    def __init__(self, number: int, target: Target, work: Path) -> None:
        self.number, self.relays = number, [Relay(target, portal) for portal in target.portals]
        self.disk = f"iscsi://{','.join(relay.address for relay in self.relays)}/{TARGET}/0"
        self.environment, self.output = host_environment(work, number), work / f"output{number}"
        self.stdin, self.keyboard = os.pipe()
        lab.reporters.append(self.report)

    def start(self) -> None:
        with self.output.open("a") as output:
            self.process = subprocess.Popen(
                self.command, env=self.environment, stdin=self.stdin, stdout=output, stderr=output
            )

    def report(self, folder: Path) -> None:
        shutil.copy(self.output, folder / f"node{self.number}.log")
