"""A cluster of one node on the loopback interface, which needs no root."""

import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from matrix.cgroup import listener
from matrix.checks import expect

# Starting more groups at once would overload a small machine.
BATCH = 25


class Node:
    def __init__(self, program: Path, directory: Path) -> None:
        self.program, self.directory = program, directory
        self.groups = 0

    def qctl(self, *words: str) -> None:
        environment = {**os.environ, "QCTL_HOST_FILES": str(self.directory)}
        command = [str(self.program), *words]
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
        expect(done.returncode == 0, f"qctl {' '.join(words)}: {done.stdout}{done.stderr}")

    def apply(self, lines: list[str]) -> None:
        file = self.directory / "groups.toml"
        file.write_text("\n".join(lines))
        self.qctl("config", "apply", "--yes", str(file))

    def add_groups(self, commands: list[str]) -> None:
        for first in range(0, len(commands), BATCH):
            lines = []
            for command in commands[first : first + BATCH]:
                self.groups += 1
                lines += [f"[groups.g{self.groups}.resources.service]", 'kind = "command"']
                lines += [f'parameters.command = "{command}"']
            self.apply(lines)

    def service(self) -> int:
        return listener(self.directory / "run/qctl.sock")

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
