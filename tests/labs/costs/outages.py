"""The outages of one service, under qctl or under Pacemaker. Times are in milliseconds."""

import os
import subprocess
import time
from collections.abc import Iterator
from statistics import mean

from costs.usage import machine_kibibytes
from matrix.checks import until
from matrix.cluster import Cluster
from matrix.lab import WORK
from matrix.namespace import Namespace
from matrix.workload import Workload

TICK_S = 0.004
LOSS = "a machine that runs the service loses its power"
LOSS_OF_OWNER = "the same, and it coordinates the cluster"
MOVE = "a planned move: time without the service"
START = "all machines start, until the service runs"
MEMORY = "an idle machine: memory"


def place(cluster: Cluster[Namespace], web: Workload, is_on_owner: bool) -> Namespace:
    owner = cluster.owner()
    if (web.last().node == owner.name) != is_on_owner:
        cluster.move(web, owner if is_on_owner else cluster.other(owner))
    cluster.until_healthy()
    return cluster.named(web.last().node)


def gap_ms(web: Workload, since: float) -> int:
    return round(1000 * web.longest_gap(since))


def play_round(cluster: Cluster[Namespace]) -> Iterator[tuple[str, float]]:
    """Begins with nodes that are off."""
    (web := cluster.workloads[0]).log.write_text("")
    for node in cluster.nodes:
        node.boot()
    began = time.monotonic()
    for node in cluster.nodes:
        node.start_service()
    yield START, round(1000 * (until("the service to run", web.ticks)[0].time - began))
    cluster.heal()

    busy = place(cluster, web, is_on_owner=False)
    time.sleep(5)
    idle_kib = mean(machine_kibibytes(node) for node in cluster.nodes if node is not busy)
    yield MEMORY, round(idle_kib / 1024, 1)

    for node in cluster.nodes:
        if (last := web.last()).node != node.name:
            cluster.move(web, node)
            yield MOVE, gap_ms(web, last.time)
            cluster.until_healthy()

    for what in LOSS_OF_OWNER, LOSS:
        victim, began = place(cluster, web, what == LOSS_OF_OWNER), web.last().time
        victim.power_off()
        web.until_runs_after(time.monotonic())
        yield what, gap_ms(web, began)
        cluster.heal()


def bare_restarts() -> Iterator[float]:
    """The limit of a move: the service is stopped and started again without any cluster."""
    web = Workload(WORK / "bare", TICK_S)

    def start() -> subprocess.Popen[bytes]:
        return subprocess.Popen(web.command(), env=os.environ | {"QCTL_NODE": "none"})

    process = start()
    try:
        until("the service to run", web.ticks)
        for _ in range(9):
            began = web.last().time
            process.terminate()
            process.wait()
            process = start()
            time.sleep(1)
            yield gap_ms(web, began)
    finally:
        process.kill()
