"""A cluster with one of three kinds of quorum, and a record of its status."""

import os
import shutil
import threading
import time
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Generic, TypeVar

from judge import Report
from lab import WORK, run, say, until
from machine import CGROUPS, NETWORKS, Machine
from machines import ip
from node import Node
from pace import NATIVE, Pace

QUORUMS = "multipath", "three-disks", "witness"
FABRICS = "fabric1", "fabric2"
PATIENCE_S = 240

N = TypeVar("N", bound=Node, covariant=True)


class Cluster(ABC, Generic[N]):
    pace: Pace
    create_options = ""

    def __init__(self, program: Path, quorum: str, nodes: list[N]) -> None:
        self.quorum, self.nodes = quorum, nodes
        # The witness, or an array of `qctl target serve`.
        self.outsider = Machine("pi" if quorum == "witness" else "array", 9, program)
        self.machines: list[Node] = [*nodes, self.outsider]
        self.reports: dict[str, list[Report]] = {node.name: [] for node in nodes}

    @abstractmethod
    def boot(self) -> list[str]:
        """Boots the nodes and the array, and returns the quorum disks."""

    def form(self) -> None:
        self.outsider.boot()
        first, *others = self.nodes
        disks = " ".join(f"--disk {disk}" for disk in self.boot())
        self.enter(first, f"cluster create alpha --yes {self.create_options} {disks}")
        for node in others:
            self.enter(node, "cluster join", first.sh("qctl cluster invite"))
        if self.quorum == "witness":
            self.enter(self.outsider, "witness join", first.sh("qctl cluster invite --witness"))
            until("three disks", lambda: first.api.status().get("disks", {}).get("may_fail"))
        for node in self.nodes:
            node.supervise(node.service())
            threading.Thread(target=self.watch, args=[node], daemon=True).start()

    def enter(self, machine: Node, command: str, invitation: str = "") -> None:
        machine.sh(f"qctl {command} --name {machine.name} --address {machine.address}", invitation)

    def watch(self, node: Node) -> None:
        while True:
            asked, found = time.time(), node.api.status()
            report = Report(asked, bool(found.get("healthy")), tuple(found.get("problems", [])))
            self.reports[node.name].append(report)
            time.sleep(self.pace.status_pause_s)

    def is_healthy_since(self, since: float) -> bool:
        """Whether every node has said "healthy" since then, and nothing else."""
        recent = ([one for one in found if one.time >= since] for found in self.reports.values())
        return all(found and all(one.is_healthy for one in found) for found in recent)

    def named(self, name: str) -> N:
        return next(node for node in self.nodes if node.name == name)

    def owner(self) -> N:
        return self.named(until("an owner", lambda: self.nodes[0].api.status().get("owner")))

    def node_of(self, group: str) -> N:
        def name() -> str | None:
            groups = self.nodes[0].api.status().get("groups", [])
            return next((one.get("node") for one in groups if one["name"] == group), None)

        return self.named(until(f"a node for {group}", name, PATIENCE_S, 1))

    def other(self, node: Node) -> N:
        return next(other for other in self.nodes if other is not node)

    def keep_evidence(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        commands = "qctl status", "qctl history", "qctl events -n 200"
        for log in Path(WORK).glob("*/log"):
            shutil.copy(log, directory / f"{log.parent.name}.log")
        for node in self.nodes:
            if node.is_on:
                node.freeze(False)
                said = node.sh("".join(f"timeout 10 {one} 2>&1 || :; " for one in commands))
                (directory / f"{node.name}.txt").write_text(said + node.logs())
        say(f"status, events and logs are in {directory}")

    def remove(self) -> None:
        for machine in self.machines:
            machine.power_off()
        os.rmdir(CGROUPS)


AnyCluster = Cluster[Node]


class ContainerCluster(Cluster[Machine]):
    """Three nodes and an array, or two nodes and a witness."""

    pace = NATIVE

    def __init__(self, program: Path, quorum: str) -> None:
        names = ["a", "b"] if quorum == "witness" else ["a", "b", "c"]
        nodes = [Machine(name, number, program) for number, name in enumerate(names, 1)]
        super().__init__(program, quorum, nodes)

    def boot(self) -> list[str]:
        """One disk has a path on each fabric. Of three disks, one is on the second fabric."""
        for node in self.nodes:
            node.boot()
        one, two = map(self.outsider.address_on, FABRICS)
        layouts = {
            "multipath": [[f"{one}:3260", f"{two}:3260"]],
            "three-disks": [[f"{one}:3260"], [f"{two}:3260"], [f"{one}:3261"]],
            "witness": [],
        }
        disks = []
        for number, portals in enumerate(layouts[self.quorum]):
            name = f"iqn.2026-01.test:disk{number}"
            options = " ".join(f"--listen {portal}" for portal in portals)
            options += f" --file {WORK}/disk{number} --size 64MiB --iqn {name}"
            options += " --accept-no-authentication"
            # A real array does not compete with the nodes for processors.
            self.outsider.spawn(f"exec nice -n -15 qctl --json target serve {options}")
            disks.append(f"iscsi://{','.join(portals)}/{name}/0")
        log = self.outsider.directory / "log"
        until("the disks", lambda: not disks or log.read_text().count('"url"') >= len(disks))
        return disks


def prepare_host() -> None:
    """Makes the switches, and an /etc and a /srv that only this lab sees."""
    ip([f"link add {name} up type bridge" for name in FABRICS])
    ip([f"address add {NETWORKS['lan']}.100/24 dev lan", "link set lan gso_max_segs 1"])
    # A bridge would otherwise take the lowest address and MTU of its ports, which come and go.
    ip(["link set lan address 02:00:00:00:00:64 mtu 1501", "link set lan mtu 1500"])
    upper, work = Path(WORK) / "etc", Path(WORK) / "etc-work"
    upper.mkdir()
    work.mkdir()
    options = f"lowerdir=/etc,upperdir={upper},workdir={work}"
    run("mount", "-t", "overlay", "-o", options, "overlay", "/etc")
    run("mount", "-t", "tmpfs", "-o", "mode=755", "srv", "/srv")
