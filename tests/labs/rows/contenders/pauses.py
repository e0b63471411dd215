"""Pauses and slowness of the whole disk."""

import time
from typing import NamedTuple

from matrix.array import Disk
from matrix.cgroup import Cgroup
from matrix.checks import expect, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.namespace import Namespace
from matrix.rows import setup
from matrix.workload import Tick, Workload
from rows.contenders.contender import Contender, booted, has_ended, pid_of, serve_with_tgt


class Site(NamedTuple):
    array: Cgroup
    a: Contender
    b: Contender
    work: Workload

    def settle(self) -> Tick:
        """Waits for five seconds of work, in which the other node sees the owner's defence."""
        count = len(self.work.ticks()) + 50
        until("the command to run", lambda: len(self.work.ticks()) > count, 60)
        self.work.check_never_ran_twice()
        return self.work.last()

    def pause(self, seconds: float) -> None:
        with self.array.frozen():
            time.sleep(seconds)


def start_two(disk: str, array: Cgroup, options: str) -> Site:
    work, options = Workload(WORK / "work"), f"--again --freeze-for 90s {options}"
    a, b = (
        Contender(booted(name, number, Namespace), disk, work, options)
        for number, name in enumerate("ab", 1)
    )
    site = Site(array, a, b, work)
    if "--log" in options:
        a.machine.qctl(f"log create {disk} --yes")
    a.arbitrate()
    a.until_runs()
    b.arbitrate()
    expect(site.settle().node == "a", "the first owner has lost the disk")
    return site


@setup(packages=["tgt"], target=["own", "tgt"])
def freeze_for(target: str) -> Site:
    array = booted("array", 99, Namespace)
    if target == "own":
        return start_two(Disk(array, "disk").url, array, "--log disk")
    return start_two(serve_with_tgt(array, 1)[0], array, "--accept-no-aptpl --no-abort")


@freeze_for.row(alone=True)
def pauses(site: Site) -> None:
    """The same process outlasts pauses and silence of the array, unless another node takes over."""
    array, a, b, work = site
    first, pid = work.last(), pid_of(work)
    for seconds in (1, 10, 60)[: lab.rounds(2, 3)]:
        site.pause(seconds)
        expect(site.settle().process == first.process, f"restarted by a pause of {seconds} s")
    with array.silenced():
        time.sleep(12)
    expect(site.settle().process == first.process, "restarted by an array that drops packets")

    with a.machine.silenced():
        b.until_runs()
        expect(site.settle().node == "b", "b has not kept the disk")
    until("the frozen command to be killed", lambda: has_ended(pid), 60)
    site.settle()
    with array.frozen():
        time.sleep(2)
        b.machine.power_off()
        time.sleep(2)
    expect((last := site.settle()).node == "a", "a has not contended again")

    pid = pid_of(work)
    with array.frozen():
        time.sleep(2)
        a.machine.sh(f"ss --kill --tcp dst {array.address}")
    process = site.settle().process
    if "--no-abort" in a.options:
        expect(has_ended(pid), "the command has survived the key that tgt lost with the session")
    else:
        expect(process == last.process, "a lost session has ended the command")


@setup()
def disk_of_200ms() -> Cluster[Cgroup]:
    cluster = build(Cgroup, "disk", "ab")
    cluster.disks[0].serve("--fault 'any: delay 200ms'")
    return cluster


@disk_of_200ms.row(alone=True)
def medium_profile(cluster: Cluster[Cgroup]) -> None:
    """A cluster that is created with the advised profile commits changes and fails over."""
    a, b = cluster.nodes
    create = f"cluster create alpha --name a --address {a.address} --disk {cluster.disks[0]}"
    a.says(f"{create} --dry-run", "cluster set profile=medium")
    a.says(f"{create} --profile medium --yes", "profile +medium")
    cluster.admit(b)
    b.qctl("group create web --prefer a -- sleep infinity")
    a.power_off()
    b.until_says("group list", "web +is online on b")
    b.qctl("config set apps/n=1")
