"""A cluster whose machines can reboot, with a replicated PostgreSQL and two clients that write."""

import time
from collections.abc import Callable
from itertools import pairwise
from typing import TypeVar

from matrix import judge
from matrix.checks import expect, guarantee, say, until
from matrix.cluster import build
from matrix.lab import lab
from matrix.machine import Document, Machine
from matrix.postgresql import NUMBERS_TABLE, Connection, DatabaseClient
from matrix.systemd import Systemd

ADDRESS, DATA = "10.0.0.52", "/var/lib/postgresql/15/main"

Found = TypeVar("Found")


def prepare(machine: Systemd) -> None:
    machine.kept += ["/etc/postgresql", "/var/lib/postgresql"]
    machine.after_boot = """
        cat /proc/sys/kernel/random/uuid >/run/boot_id
        mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
    """


class RollingCluster:
    def __init__(self, quorum: str) -> None:
        self.cluster = cluster = build(Systemd, quorum, prepare=prepare)
        self.nodes, self.owner = cluster.nodes, cluster.nodes[0]
        # The owner's last answers.
        self.status: Document = {}
        self.roll: Document = {}
        self.rebooted: list[str] = []
        self.stays_off: Machine | None = None
        for node in self.nodes:
            node.sh(f"""
                chown postgres: /var/lib/postgresql /etc/postgresql
                pg_createcluster -o shared_buffers=16MB 15 main -- --wal-segsize=1
                echo 'host all all 10.0.0.100/32 trust' >>/etc/postgresql/15/main/pg_hba.conf
                [ {node.name} = a ] || rm -r {DATA}
            """)
        cluster.form()
        cluster.qctl(f"group create db --postgresql {DATA} --address {ADDRESS}/24")
        cluster.qctl("group set db moves_max=60")
        self.until_healthy()
        Connection(ADDRESS, 60).ask(NUMBERS_TABLE)
        self.acknowledged: set[int] = set()
        self.clients = [DatabaseClient(ADDRESS, self.acknowledged, timeout_s=60) for _ in range(2)]
        self.failover_s = self.measure_failover()

    def until(self, what: str, look: Callable[[], Found | None]) -> Found:
        """Meanwhile boots the machines that have rebooted, since a container then just ends."""

        def complete_reboots_and_look() -> Found | None:
            for node in self.cluster.running():
                if node.has_halted():
                    node.power_off()
                    self.rebooted.append(node.name)
                    if node is not self.stays_off:
                        self.cluster.power_on(node)
            return look()

        return until(what, complete_reboots_and_look, 300, 0.2)

    def find_owner(self) -> bool:
        for node in self.owner, *self.nodes:
            if node.is_on and (status := node.status()).get("role") == "owner":
                self.owner, self.status = node, status
                return True
        return False

    def is_redundant(self) -> bool:
        if not self.find_owner():
            return False
        # Only the command adds the copies to the status.
        all_copies = self.owner.json("status").get("copies", [])
        copies = [one for one in all_copies if one["state"] == "current"]
        is_online = all(group["state"] == "online" for group in self.status["groups"])
        may_fail = self.status.get("disks", {}).get("may_fail")
        return bool(may_fail) and is_online and len(copies) == len(self.nodes)

    def until_redundant(self) -> None:
        self.until("redundancy", self.is_redundant)

    def until_healthy(self) -> None:
        self.until("a healthy cluster", lambda: self.is_redundant() and self.status["healthy"])

    def until_writes(self) -> None:
        enough = len(self.acknowledged) + 20
        self.until("commits", lambda: len(self.acknowledged) >= enough)

    def in_stage(self, *stages: str) -> list[Systemd]:
        nodes = self.roll["nodes"]
        return [self.cluster.named(one["name"]) for one in nodes if one["stage"] in stages]

    def until_roll(self, what: str, test: Callable[[], object]) -> None:
        """Reads the roll from the owner before each test."""

        def look() -> object:
            if not (self.find_owner() and (roll := self.owner.api.request("/roll"))):
                return False
            self.roll = roll
            turns = self.in_stage("run", "reboot", "return")
            guarantee(len(turns) < 2, f"two nodes have their turn at once: {roll}")
            return test()

        self.until(what, look)

    def until_stage(self, turn: int, stage: str) -> Systemd:
        """Returns the node whose turn has this index."""

        def is_reached() -> object:
            return len(self.in_stage("done")) == turn and self.in_stage(stage)

        self.until_roll(stage, lambda: self.roll["state"] != "running" or is_reached())
        expect(self.roll["state"] == "running", f"the roll has not reached {stage}: {self.roll}")
        return self.in_stage(stage)[0]

    def until_stopped(self, *states: str) -> None:
        self.until_roll("the roll to stop", lambda: self.roll["state"] != "running")
        expect(self.roll["state"] in states, f"the roll is not {states}: {self.roll}")

    def cut_owner_within(self, seconds: float, *last_stages: str) -> Systemd:
        """Takes the power at a random moment, or as soon as a node is in one of these stages."""
        end = time.monotonic() + lab.random.uniform(0, seconds)
        self.until_roll("the moment", lambda: time.monotonic() > end or self.in_stage(*last_stages))
        self.owner.power_off()
        primary = self.status["groups"][0].get("node")
        say(f"{self.owner.name} has lost its power with db on {primary}: {self.roll['summary']}")
        return self.owner

    def begin(self, primary: Systemd) -> None:
        self.until_healthy()
        if self.status["groups"][0]["node"] != primary.name:
            self.owner.qctl(f"group move db {primary.name}")
        self.until_healthy()
        self.until_writes()
        self.began, self.rebooted = time.time(), []

    def end(self) -> None:
        self.until_healthy()
        self.until_writes()
        acknowledged = set(self.acknowledged)
        stored = set(map(int, Connection(ADDRESS, 60).ask("SELECT n FROM numbers")))
        guarantee(not (loss := judge.no_lost_write(acknowledged, stored)), str(loss))
        say(f"all {len(acknowledged)} commits exist; the longest wait was {self.wait_s():.1f} s")

    def wait_s(self) -> float:
        """The longest time without a commit since `begin`."""
        attempts = (one for client in self.clients for one in client.attempts[:])
        times = sorted(one.ended for one in attempts if one.node)
        return max(new - old for old, new in pairwise(times) if new > self.began)

    def measure_failover(self) -> float:
        """Takes the power of an owner that runs the primary, without a roll."""
        self.begin(victim := self.owner)
        victim.power_off()
        self.until_writes()
        wait_s = self.wait_s()
        self.cluster.power_on(victim)
        self.end()
        return wait_s

    def expect_at_most_one_failover(self) -> None:
        self.until_writes()
        # Failovers differ in length, so the limit lies halfway between one and two.
        wait_s, one_s = self.wait_s(), self.failover_s
        expect(wait_s <= 1.5 * one_s, f"writes waited {wait_s:.1f} s; a failover takes {one_s:.1f}")
