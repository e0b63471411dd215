"""Emulated nodes and their array on two fabrics, with the steps and checks that rows share."""

import re
import time
from collections.abc import Sequence

from matrix.api import Ledger
from matrix.checks import expect, say, until
from matrix.cluster import FABRICS, OUTSIDER_NUMBER
from matrix.network import ip
from matrix.qemu.cluster import EmulatedCluster, boot
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import PORTALS, Role, Transport
from matrix.workload import Workload

# Long enough for several probes of every path.
STEADY_S = 15


class San(EmulatedCluster):
    """`start` does all that makes a cluster with the group `app`. `boot` only attaches disks."""

    app: Workload

    # There is no node "a", whose name would match the article in messages.
    def __init__(
        self, transport: Transport, names: Sequence[str] = "bc", kind: type[Qemu] = Qemu
    ) -> None:
        networks = "lan", *FABRICS
        super().__init__([kind(one, n, transport.node, networks) for n, one in enumerate(names, 1)])
        self.transport, self.ledger = transport, Ledger(0.5, self.patience_s)
        self.array = Qemu("array", OUTSIDER_NUMBER, transport.array, networks)
        # LIO's PREEMPT spins until its victim's own reservation command has ended.
        self.array.options = "-smp 2"
        self.array.add_drive("quorum", 128)
        self.quorum_disks = [transport.disk]

    def boot(self) -> None:
        self.array.boot()
        self.transport.export(self.array, self.nodes)
        boot(self.nodes)
        self.until_connected()

    def form(self, options: str = "") -> None:
        disks = "".join(f" --disk {disk}" for disk in self.quorum_disks)
        super().form(f"{options} {self.transport.create_options}{disks}")

    def start(self) -> None:
        self.boot()
        self.form()
        self.app = self.add_workload("app")
        self.until_healthy()

    def pull(self, machine: Qemu, path: int) -> None:
        """Drops all packets on a cable. The machine still sees a carrier."""
        ip(f"link set {machine.port(f'fabric{path}')} nomaster")

    def plug(self, machine: Qemu, path: int) -> None:
        ip(f"link set {machine.port(f'fabric{path}')} master fabric{path}")

    def set_roles(self, *roles: Role) -> None:
        for path, role in zip(PORTALS, roles, strict=True):
            self.transport.set_role(self.array, path, role)

    def problems(self) -> list[str]:
        return [
            f"{node.name} says: {problem}"
            for node in self.nodes
            if not (status := node.status()).get("healthy")
            for problem in status.get("problems") or ["nothing"]
        ]

    def until_paths(self, node: Qemu, count: int) -> None:
        what = f"{count} live paths on {node.name}"
        until(what, lambda: self.transport.live_paths(node) == count, self.patience_s, 1)

    def until_connected(self) -> None:
        for node in self.nodes:
            self.until_paths(node, len(PORTALS))

    def check_stays_healthy(self) -> None:
        """Waits for an unbroken period of health, since a single report may predate a change."""
        since = time.monotonic()

        def is_steady() -> bool:
            nonlocal since
            if problems := self.problems():
                since = time.monotonic()
            expect(not problems, str(problems))
            return time.monotonic() - since > STEADY_S

        until(f"a cluster that is healthy for {STEADY_S} s", is_steady, pause=1)

    def until_degraded(self, node: Qemu, path: int) -> None:
        """Waits until the status on every node names this lost path and its node."""
        names = node.name, self.transport.device(node, path)

        def problem(viewer: Qemu) -> str | None:
            status = viewer.status()
            for text in [] if status.get("healthy") else status.get("problems", []):
                if all(re.search(rf"\b{name}\b", text) for name in names):
                    return str(text)
            return None

        what = "status to name the path {1} of {0}".format(*names)
        until(what, lambda: all(map(problem, self.nodes)), pause=1)
        say(f"degraded: {problem(node)}")

    def until_runs_on(self, node: Qemu) -> None:
        self.app.until_runs_after(time.monotonic())
        until(f"app to run on {node.name}", lambda: self.app.last().node == node.name)

    def move_to(self, node: Qemu) -> None:
        moved = node.api.request("/groups/app/move", {"to": node.name})
        expect(moved, f"app was not moved to {node.name}")
        self.until_runs_on(node)

    def fail_over_from(self, victim: Qemu) -> None:
        """Takes the power of a node that runs the group, while the other one requests changes."""
        survivor = self.other(victim)
        self.move_to(victim)
        # Keeps the node's messages for a report.
        victim.sh("dmesg -c >>/var/log/kernel; sync -f /")
        with self.ledger.writing(survivor.api):
            lost = time.monotonic()
            victim.power_off()
            self.until_runs_on(survivor)
        self.ledger.check(survivor.api)
        say(f"{victim.name} lost its power: failover in {self.app.longest_gap(lost):.0f} s")

    def rejoin(self, node: Qemu) -> None:
        """Switches a node on, and waits until it has joined the other one."""
        # A node that is lost repeatedly would be quarantined.
        other, clear = self.other(node), f"/nodes/{node.name}/clear"
        until(f"{node.name} to be cleared", lambda: other.api.request(clear, {}), pause=1)
        self.power_on(node)
        self.until_joined(node)

    def repair(self) -> None:
        """Undoes all faults, and checks that the cluster has lost nothing."""
        for machine in *self.nodes, self.array:
            for path in PORTALS:
                self.plug(machine, path)
        self.set_roles("active", "active")
        for node in self.nodes:
            if not node.is_on:
                self.rejoin(node)
        self.until_connected()
        self.until_healthy()
        for node in self.nodes:
            with self.ledger.writing(node.api):
                self.ledger.check(node.api)
        for workload in self.workloads:
            workload.check_never_ran_twice()

    def verify_log(self) -> None:
        """Reads the whole log, since the nodes' replicas could hide damage to it."""
        self.member().qctl(f"log verify {self.transport.disk}")
