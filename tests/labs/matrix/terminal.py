"""A reader's terminal on this host, which needs no root. All that it starts ends with it."""

import ctypes
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from matrix.checks import Failed, expect

PATIENCE_S = 120
PR_SET_CHILD_SUBREAPER = 36


def children() -> dict[int, str]:
    """The command lines of the lab's children. As a subreaper, it inherits its nodes' orphans."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if int((process / "stat").read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                line = (process / "cmdline").read_text(errors="replace")
                found[int(process.name)] = line.replace("\0", " ")
    return found


class Terminal:
    """Runs each command in a new shell, which gets the functions and `$play` of the last one.

    It replaces 127.0.0.1 by an address of its own, so that two labs can run at once.
    """

    def __init__(self, program: Path, work: Path) -> None:
        self.work, self.output = work, work / "output"
        self.address = "127.{}.{}.{}".format(*(os.getpid() + (1 << 22)).to_bytes(3, "big"))
        (work / "bin").mkdir()
        (work / "bin/qctl").symlink_to(program.resolve())
        (work / "state").touch()

    def start(self, command: str) -> subprocess.Popen[bytes]:
        # In a file, because a page's `pgrep` would find the command among a shell's arguments.
        (self.work / "command").write_text(
            "source ./state\n"
            "trap '{ declare -p play 2>/dev/null; declare -f; } >state' EXIT\n"
            f"{command.replace('127.0.0.1', self.address)}\n"
        )
        path = f"{self.work}/bin:{os.environ['PATH']}"
        self.output.unlink(missing_ok=True)
        with self.output.open("w") as output:
            return subprocess.Popen(
                ["bash", "-u", "-o", "pipefail", "command"],
                cwd=self.work,
                env={"PATH": path, "HOME": str(self.work), "TMPDIR": str(self.work)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def finish(self, command: str, shell: subprocess.Popen[bytes]) -> int:
        try:
            return shell.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            raise Failed(f"does not end: {command}\n{self.output.read_text()}") from None

    def run(self, command: str, code: int = 0) -> str:
        """Returns the output. A `status` that says "degraded" must exit with 36."""
        found = self.finish(command, self.start(command))
        children()  # A zombie must not pass for a running service.
        text = self.output.read_text()
        code = 36 if command.endswith(" status") and "  degraded: " in text else code
        expect(found == code, f"exit code {found}, not {code}: {command}\n{text}")
        return text


def clean_up(work: Path) -> None:
    while processes := children():
        for process in processes:
            os.kill(process, signal.SIGKILL)
        time.sleep(0.02)
    # As root, each monitor has made a cgroup, which is named after the path of its socket.
    for mount in map(str.split, Path("/proc/mounts").read_text().splitlines()):
        if mount[2] == "cgroup2":
            for cgroup in Path(mount[1]).glob(f"qctl/*{work.name}*"):
                for folder, _, _ in os.walk(cgroup, topdown=False):
                    with suppress(OSError):
                        os.rmdir(folder)


@contextmanager
def open_terminal(program: Path) -> Iterator[Terminal]:
    has_failed = ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    expect(not has_failed, "cannot become a subreaper")
    # Also undoes an inherited SIG_IGN, with which a command would not see Ctrl-C.
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="terminal") as folder:
        try:
            yield Terminal(program, Path(folder))
        except Failed:
            for log in sorted(Path(folder).rglob("state/service.log")):
                print(f"--- {log}", *log.read_text().splitlines()[-10:], sep="\n")
            raise
        finally:
            clean_up(Path(folder))
