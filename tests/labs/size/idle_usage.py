"""What all processes of a machine cost while it is idle."""

import re
import statistics
import time
from contextlib import suppress
from pathlib import Path

from machines import Machine

Cost = dict[str, float]

# The kernel's counters of a network namespace. A node's only TCP connections lead to its disk.
TRAFFIC = {
    "datagrams_sent_per_s": "Udp:OutDatagrams",
    "datagrams_received_per_s": "Udp:InDatagrams",
    "disk_commands_per_s": "TcpExt:TCPOrigDataSent",
}


def processes(machine: Machine) -> list[int]:
    files = machine.cgroup.rglob("cgroup.procs")
    return [int(pid) for file in files for pid in file.read_text().split()]


def network_counters(pid: int) -> dict[str, int]:
    text = "".join(Path(f"/proc/{pid}/net/{name}").read_text() for name in ("snmp", "netstat"))
    lines = [line.split() for line in text.splitlines()]
    return {
        names[0] + name: int(value)
        for names, values in zip(lines[::2], lines[1::2], strict=True)
        for name, value in zip(names[1:], values[1:], strict=True)
    }


def wake_ups(pids: list[int]) -> int:
    """Counts how often the threads have gone to sleep."""
    count = 0
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            for thread in Path(f"/proc/{pid}/task").iterdir():
                status = (thread / "status").read_text()
                count += int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0])
    return count


class Sample:
    """A machine's counters. The cgroup's processor time is exact, and includes exited processes."""

    def __init__(self, machine: Machine) -> None:
        self.pids = sorted(processes(machine))
        self.counters: Cost = {"wake_ups_per_s": wake_ups(self.pids)}
        network = network_counters(self.pids[0])
        self.counters |= {key: network[name] for key, name in TRAFFIC.items()}
        usage_us = re.findall(r"usage_usec (\d+)", (machine.cgroup / "cpu.stat").read_text())[0]
        self.counters["cpu_percent"] = int(usage_us) / 1e4
        self.time = time.monotonic()

    def since(self, before: "Sample") -> Cost:
        seconds = self.time - before.time
        return {
            key: round((value - before.counters[key]) / seconds, 3)
            for key, value in self.counters.items()
        }


def measure(machines: list[Machine], seconds: float) -> dict[Machine, Cost]:
    before = {machine: Sample(machine) for machine in machines}
    time.sleep(seconds)
    return {machine: Sample(machine).since(sample) for machine, sample in before.items()}


def median(costs: list[Cost]) -> Cost:
    return {key: round(statistics.median(cost[key] for cost in costs), 3) for key in costs[0]}
