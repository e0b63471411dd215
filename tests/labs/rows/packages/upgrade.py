"""A cluster that a release has formed, and whose machines then get other packages."""

import time

from matrix.checks import expect
from matrix.cluster import Cluster, build
from matrix.releases import COMMITS
from matrix.rows import setup
from matrix.workload import Workload
from rows.packages.debian import Debian, pack

# The quorum and the nodes.
LAYOUTS = {
    "witness": ("witness", "ab"),
    "disk": ("disk", "ab"),
    "one": ("disk", "a"),
    "two": ("hosted", "ab"),
    "three": ("hosted", "abc"),
}


@setup(prepare=lambda: pack(*COMMITS), version=COMMITS, layout=LAYOUTS)
def upgrade(version: str, layout: str) -> Cluster[Debian]:
    def choose_package(machine: Debian) -> None:
        machine.version = version

    quorum, names = LAYOUTS[layout]
    cluster = build(Debian, quorum, names, prepare=choose_package)
    cluster.form()
    return cluster


def add_web(cluster: Cluster[Debian]) -> Workload:
    web = cluster.add_workload("web", "--prefer a")
    expect(web.last().node == "a", "the group has not started on its preferred node")
    return web


def check_continues(workload: Workload, since: float = 0) -> None:
    workload.until_runs_after(time.monotonic())
    workload.longest_pause(since)


def roll(cluster: Cluster[Debian], version: str, *machines: Debian) -> None:
    for machine in machines:
        machine.unpack(version)
        cluster.until_healthy()
        expect(machine.is_witness or machine.runs_installed_program(), "the old program runs")
