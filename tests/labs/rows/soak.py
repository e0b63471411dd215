"""Three busy nodes. Each keeps its last 12,288 changes, so its memory grows until then."""

import itertools
import os
import time
from pathlib import Path

from matrix.cgroup import Cgroup
from matrix.checks import expect, find, say
from matrix.cluster import Cluster, build
from matrix.lab import lab
from matrix.rows import setup

ROUND_S = 4
WRITES_PER_ROUND = 50
GROWTH_MAX = 1.1


@setup()
def soak() -> Cluster[Cgroup]:
    # Each malloc arena keeps about 1.3 MB of freed buffers once a thread happens to use it for
    # large ones. With several, those steps would look like a leak for hours.
    os.environ["MALLOC_ARENA_MAX"] = "1"
    (cluster := build(Cgroup, "hosted")).form()
    cluster.qctl("group create moved -- sleep infinity")
    return cluster


def play_round(cluster: Cluster[Cgroup], number: int) -> None:
    node, third = cluster.nodes[number % 2], cluster.nodes[2]
    for key in range(WRITES_PER_ROUND):
        entries = {f"apps/soak/{key}": f"{number:0200}"}
        expect(node.api.request("/config", {"entries": entries}), "a write has failed")
    expect(node.api.request("/config?below=apps/soak&latest=true"), "a read has failed")
    expect(node.status(), "a request for the status has failed")
    node.sh(f"""qctl group move moved {node.name}; qctl group create g{number} -- sleep infinity
        qctl group stop g{number}; qctl group delete g{number} --yes""")
    if number % 20 < 2:
        third.qctl("cluster start" if number % 20 else "node leave")


def private_kib(process: int) -> int:
    return int(find(r"RssAnon:\s+(\d+)", Path(f"/proc/{process}/status").read_text())[1])


@soak.row(long=True)
def memory_levels_off(cluster: Cluster[Cgroup]) -> None:
    """A service's peak in the last third of an hour is at most a tenth above that of the second."""
    samples: dict[int, list[int]] = {node.service(): [] for node in cluster.nodes[:2]}
    began, numbers, third = time.monotonic(), itertools.count(2), lab.rounds(20, 20)
    for minute in range(1, 3 * third + 1):
        while (now := time.monotonic()) < began + 60 * minute:
            play_round(cluster, next(numbers))
            time.sleep(max(0, now + ROUND_S - time.monotonic()))
        for service, values in samples.items():
            values.append(private_kib(service))
        say(f"minute {minute}: {[values[-1] for values in samples.values()]} KiB")
    for values in samples.values():
        before, after = max(values[third : 2 * third]), max(values[2 * third :])
        expect(after <= before * GROWTH_MAX, f"the memory still grows: {before} to {after} KiB")
