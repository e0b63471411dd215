"""What a process, or all processes of a machine, use."""

import ctypes
import json
import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from matrix.cgroup import Cgroup
from matrix.checks import expect, find

Cost = dict[str, float]
Counted = TypeVar("Counted")

# The kernel's counters of a network namespace. A node's only TCP connections lead to its disk.
TRAFFIC = {
    "datagrams_sent_per_s": "Udp:OutDatagrams",
    "datagrams_received_per_s": "Udp:InDatagrams",
    "disk_commands_per_s": "TcpExt:TCPOrigDataSent",
}


def report(**figures: object) -> None:
    print(json.dumps(figures), flush=True)


def kibibytes(processes: list[int], file: str, field: str) -> int:
    text = "".join(Path(f"/proc/{one}/{file}").read_text() for one in processes)
    return sum(map(int, re.findall(rf"^{field}:\s+(\d+)", text, re.MULTILINE)))


def machine_kibibytes(machine: Cgroup) -> int:
    """What several processes of a machine map counts once, as it would on a machine of its own."""
    assert machine.init
    private, mapped = 0, dict[tuple[str, str], int]()
    mapping = r"(?ms)^\w+-\w+ \S+ (\S+ \S+) (\d+).*?^Rss: +(\d+).*?^Anonymous: +(\d+)"
    for process in set(machine.processes()) - {machine.init.pid}:
        with suppress(FileNotFoundError, ProcessLookupError):
            mappings = re.findall(mapping, Path(f"/proc/{process}/smaps").read_text())
            for place, inode, resident, anonymous in mappings:
                private += int(anonymous)
                if inode != "0":
                    shared = int(resident) - int(anonymous)
                    mapped[place, inode] = max(shared, mapped.get((place, inode), 0))
    return private + sum(mapped.values())


def wake_ups(processes: list[int]) -> int:
    """Counts how often the threads have gone to sleep."""
    count = 0
    for process in processes:
        with suppress(FileNotFoundError, ProcessLookupError):
            for thread in Path(f"/proc/{process}/task").iterdir():
                status = (thread / "status").read_text()
                count += int(find(r"^voluntary_ctxt_switches:\s+(\d+)", status)[1])
    return count


def processor_seconds(process: int) -> float:
    clock = ctypes.c_int()
    has_failed = ctypes.CDLL(None).clock_getcpuclockid(process, ctypes.byref(clock))
    expect(not has_failed, f"process {process} has exited")
    return time.clock_gettime(clock.value)


def machine_counters(machine: Cgroup) -> Cost:
    """The cgroup's processor time is exact, and includes the processes that have exited."""
    assert machine.init
    files = (Path(f"/proc/{machine.init.pid}/net/{name}") for name in ("snmp", "netstat"))
    lines = [line.split() for file in files for line in file.read_text().splitlines()]
    network = {
        names[0] + name: int(value)
        for names, values in zip(lines[::2], lines[1::2], strict=True)
        for name, value in zip(names[1:], values[1:], strict=True)
    }
    used_us = int(find(r"usage_usec (\d+)", (machine.cgroup / "cpu.stat").read_text())[1])
    traffic = {key: network[name] for key, name in TRAFFIC.items()}
    return {"wake_ups_per_s": wake_ups(machine.processes()), "cpu_percent": used_us / 1e4} | traffic


def rates(
    counters: Callable[[Counted], Cost], subjects: Sequence[Counted], seconds: float
) -> dict[Counted, Cost]:
    """Returns by how much the counters of each subject rise in a second."""

    def sample() -> list[tuple[Cost, float]]:
        return [(counters(subject), time.monotonic()) for subject in subjects]

    before = sample()
    time.sleep(seconds)
    return {
        subject: {key: round((new[key] - old[key]) / (end - start), 3) for key in new}
        for subject, (old, start), (new, end) in zip(subjects, before, sample(), strict=True)
    }
