"""Measures commands and calls, and prints them as rows."""

import os
import socket
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from matrix.checks import expect

# A measurement is repeated until it has taken this long.
ENOUGH_S = 0.25
# Ten times the input may take this many times as long, which allows for sorting and for noise.
GROWTH_MAX = 15
# The size of a value or record. `timed_calls` has the same.
RECORD_BYTES = 100


@dataclass(frozen=True)
class Cost:
    seconds: float
    # The peak of the process that has done the work, if that is known.
    megabytes: float | None = None

    def __str__(self) -> str:
        memory = "" if self.megabytes is None else f"{self.megabytes:.1f}"
        return f"{self.seconds * 1000:10.2f} {memory:>6}"


def timed(call: Callable[[], object], process: int | None = None) -> Cost:
    """Returns the median time of a call, and the peak memory of the server with this id."""
    status = Path(f"/proc/{process}/status")
    if process:
        status.with_name("clear_refs").write_text("5")
    times: list[float] = []
    while sum(times) < ENOUGH_S:
        start = time.perf_counter()
        call()
        times.append(time.perf_counter() - start)
    if not process:
        return Cost(median(times))
    return Cost(median(times), int(status.read_text().split("VmHWM:")[1].split()[0]) / 1024)


def run_once(*words: object, codes: tuple[int, ...] = (0,)) -> tuple[str, float]:
    """Returns the last line of a command's output, and its peak memory in MB."""
    # A child of this large process would inherit its peak.
    measured = ["time", "--quiet", "--format=%M", *map(str, words)]
    with tempfile.TemporaryFile() as output:
        done = subprocess.run(measured, stdout=output, stderr=subprocess.PIPE, text=True)
        output.seek(max(0, output.tell() - 1000))
        lines = output.read().decode(errors="replace").splitlines()
    expect(done.returncode in codes, f"{measured[3:]} ended with {done.returncode}: {done.stderr}")
    return "".join(lines[-1:]), int(done.stderr.split()[-1]) / 1024


def command(
    *words: object, before: Callable[[], object] = lambda: None, codes: tuple[int, ...] = (0,)
) -> Cost:
    """Returns the median cost of a command. `before` prepares each run, and is not timed."""
    before()
    _, megabytes = run_once(*words, codes=codes)
    arguments, environment = list(map(str, words)), dict(os.environb)
    quiet = [(os.POSIX_SPAWN_OPEN, stream, os.devnull, os.O_WRONLY, 0) for stream in (1, 2)]
    times: list[float] = []
    while sum(times) < ENOUGH_S:
        before()
        start = time.perf_counter()
        child = os.posix_spawnp(arguments[0], arguments, environment, file_actions=quiet)
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        times.append(time.perf_counter() - start)
        expect(code in codes, f"{arguments} ended with {code}")
    return Cost(median(times), megabytes)


def flushes(directory: Path, count: int, size: int = 4096) -> Cost:
    """The limit of durable changes: each overwrites one block, and flushes it."""
    with tempfile.TemporaryFile(dir=directory) as file:
        block = bytes(size)

        def write(times: int) -> None:
            for _ in range(times):
                os.pwrite(file.fileno(), block, 0)
                os.fdatasync(file.fileno())

        write(1)
        return timed(lambda: write(count))


def round_trips(count: int) -> Cost:
    """The limit of requests to another process or thread: an echo over loopback."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        server = listener.accept()[0].detach()

    def ask() -> None:
        for _ in range(count):
            client.send(b"?")
            client.recv(1)

    with subprocess.Popen(["cat"], stdin=server, stdout=server), client:
        os.close(server)
        return timed(ask)


class Bench:
    """The programs to measure, and the rows so far."""

    def __init__(self, qctl: str, timed_calls: str) -> None:
        self.qctl, self.timed_calls = qctl, timed_calls
        self.ours: dict[str, list[float]] = defaultdict(list)
        self.worst: dict[str, tuple[float, str]] = {}
        print(f"{'':34}{'input':>9}{'ms':>11}{'MB':>7}  {'beside':24}{'ms':>10}{'MB':>7}  ratio")

    def call(self, name: str, place: object, count: int) -> Cost:
        """Returns the cost of calls of a crate, which the example times itself."""
        seconds, megabytes = run_once(self.timed_calls, name, place, count)
        return Cost(float(seconds), megabytes)

    def row(self, name: str, size: int, ours: Cost, beside: str, theirs: Cost) -> None:
        ratio = ours.seconds / theirs.seconds
        self.ours[name].append(ours.seconds)
        self.worst[name] = max(self.worst.get(name, (0, "")), (ratio, f"{beside}, at {size:,}"))
        print(f"{name:34}{size:9,} {ours}  {beside:24}{theirs} {ratio:6.2f}", flush=True)

    def summarize(self) -> None:
        print("\nthe worst ratios")
        for name in sorted(self.worst, key=self.worst.__getitem__, reverse=True)[:8]:
            print(f"  {name:34}{self.worst[name][0]:6.1f} times {self.worst[name][1]}")
        growth = {name: times[2] / times[1] for name, times in self.ours.items() if len(times) == 3}
        steep = [f"{name} ({times:.0f})" for name, times in growth.items() if times > GROWTH_MAX]
        print(f"over {GROWTH_MAX} times as long for ten times the input: {', '.join(steep) or '-'}")
