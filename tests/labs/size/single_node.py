"""A cluster of one node on the loopback interface."""

import os
import signal
import socket
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# Starting more groups at once would overload a small machine.
BATCH = 25


class Node:
    def __init__(self, program: Path, directory: Path) -> None:
        self.program, self.directory = program, directory
        self.groups = 0

    def qctl(self, *words: str) -> None:
        environment = {**os.environ, "QCTL_HOST_FILES": str(self.directory)}
        done = subprocess.run([self.program, *words], env=environment, capture_output=True)
        if done.returncode:
            raise SystemExit(f"qctl {' '.join(words)}: {(done.stdout + done.stderr).decode()}")

    def apply(self, lines: list[str]) -> None:
        file = self.directory / "groups.toml"
        file.write_text("\n".join(lines))
        self.qctl("config", "apply", "--yes", str(file))

    def add_groups(self, commands: list[str]) -> None:
        self.create_groups(commands)
        # This fails unless every group is online.
        self.qctl("status")

    def create_groups(self, commands: list[str]) -> None:
        for first in range(0, len(commands), BATCH):
            lines = []
            for command in commands[first : first + BATCH]:
                self.groups += 1
                lines += [f"[groups.g{self.groups}.resources.service]", 'kind = "command"']
                lines += [f'parameters.command = "{command}"']
            self.apply(lines)

    def service(self) -> int:
        return self.listener("qctl.sock")

    def listener(self, name: str) -> int:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(self.directory / "run" / name))
            credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        return int(struct.unpack("3i", credentials)[0])

    def end(self) -> None:
        with suppress(OSError):
            os.kill(self.service(), signal.SIGKILL)
        self.qctl("keep-groups", "--end", f"--socket={self.directory}/run/monitor.sock")


@contextmanager
def single_node(program: Path) -> Iterator[Node]:
    high, low = divmod(os.getpid() % 65536, 256)
    with tempfile.TemporaryDirectory() as directory:
        node = Node(program.resolve(), Path(directory))
        try:
            node.qctl("cluster", "create", "cost", "--name=a", f"--address=127.{high}.{low}.1")
            yield node
        finally:
            node.end()
