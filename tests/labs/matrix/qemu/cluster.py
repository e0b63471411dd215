"""A cluster of emulated machines, which need a slow profile and more patience."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from matrix.checks import until
from matrix.cluster import Cluster
from matrix.lab import WORK
from matrix.machine import Machine
from matrix.qemu.machine import Qemu
from matrix.workload import Workload

SERVICE_TIMED_OUT = 33


def boot(machines: Sequence[Machine]) -> None:
    """Boots them side by side."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine: machine.boot(), machines))


class EmulatedCluster(Cluster[Qemu]):
    patience_s = 240

    def form(self, options: str = "") -> None:
        super().form(options if "--profile" in options else f"--profile classic {options}")

    def enter(self, machine: Machine, command: str, invitation: str = "") -> None:
        """An emulated service can need longer to start than the command waits."""
        addresses = "".join(f" --address {machine.address_on(one)}" for one in self.networks)
        line = f"qctl {command} --name {machine.name}{addresses}"
        machine.sh(f"{line} || [ $? = {SERVICE_TIMED_OUT} ]", invitation)
        if not machine.is_witness:
            self.until_joined(machine)

    def until_joined(self, node: Machine) -> None:
        def has_joined() -> bool:
            return node.status().get("role") in ("owner", "member")

        until(f"{node.name} to join", has_joined, self.patience_s, 1)

    def power_on(self, *machines: Machine) -> None:
        boot(machines)
        for machine in machines:
            machine.start_service()

    def add_workload(self, name: str, options: str = "", pause_s: float = 0.5) -> Workload:
        """The group's program reports to the lab twice a second, and the lab keeps its log."""
        workload = Workload(WORK / name, pause_s)

        def record(line: str) -> None:
            if line.startswith(beginning := f"tick {name} "):
                with workload.log.open("a") as log:
                    log.write(f"{time.monotonic()} {line.removeprefix(beginning)}")

        for node in self.nodes:
            node.listeners.append(record)
        self.qctl(f"group create {name} {options} -- /bin/app")
        # A group that keeps moving would be given up.
        self.qctl(f"group set {name} moves_max=60")
        until(f"{name} to run", workload.ticks, self.patience_s)
        self.workloads.append(workload)
        return workload
