"""What idle nodes cost."""

import statistics
import time
from pathlib import Path

from costs.outages import TICK_S, place
from costs.usage import Cost, kibibytes, machine_counters, processor_seconds, rates, report
from matrix.checks import Failed, expect, find, run, say, until
from matrix.lab import WORK
from matrix.pacemaker import NETWORKS, Pacemaker
from matrix.rack import SETTLE_S, Rack, Racked
from matrix.script import own_machines
from matrix.single_node import Node

IDLE_S = 10
# A busy host can disturb a cluster, whose recovery would count as idle cost.
ATTEMPTS = 3


def placement(rack: Rack) -> list[str]:
    """Returns the owner and then the node of each group, or nothing if the cluster is unhealthy."""
    if not (status := rack.status()).get("healthy"):
        return []
    return [status["owner"], *(group["node"] for group in status["groups"])]


def undisturbed_costs(rack: Rack) -> list[Cost]:
    """Returns the cost of each node, the owner's first."""
    for _ in range(ATTEMPTS):
        before = until("a healthy cluster", lambda: placement(rack), pause=1)
        time.sleep(SETTLE_S)
        costs = rates(machine_counters, rack.nodes, IDLE_S)
        if placement(rack) == before:
            return [costs.pop(rack.named(before[0])), *costs.values()]
        say("the cluster did not stay idle")
    raise Failed(f"the cluster was disturbed {ATTEMPTS} times; is this host busy?")


def of_qctl(row: str, system: str, program: Path, nodes: int, groups: int) -> list[Cost]:
    (rack := Rack(NETWORKS if row == "three" else ("lan",), program.resolve())).grow(nodes)
    if row == "three":
        rack.qctl("group create g1 --prefer n3 -- sleep 1d")
    else:
        Node(rack.program, rack.nodes[0].files).add_groups(["sleep 1d"] * groups)
    owner, *members = costs = undisturbed_costs(rack)
    # The node that runs the only group is left out.
    members = members[:1] if row == "three" else members
    member = {key: round(statistics.median(one[key] for one in members), 3) for key in owner}
    labels = {"row": row, "system": system, "version": rack.qctl("--version").split()[1]}
    report(**labels, nodes=nodes, groups=groups, member=member, owner=owner)
    return costs


def of_floor(traffic: list[Cost]) -> None:
    run("cc", "-O2", "-o", floor := WORK / "floor", Path(__file__).with_name("floor.c"))
    rack = Rack(NETWORKS)
    nodes, disk = [rack.add_machine() for _ in traffic], rack.array.address
    processes = [rack.array.spawn(f"exec {floor} {disk}")]
    until("the disk to listen", lambda: rack.array.sh("ss --no-header --listening --tcp"))
    for node, cost in zip(nodes, traffic, strict=True):
        peers = [one.address_on(name) for one in nodes if one is not node for name in NETWORKS]
        sent = f"{cost['disk_commands_per_s']} {cost['datagrams_sent_per_s']}"
        processes.append(node.spawn(f"exec {floor} {disk} {sent} {' '.join(peers)}"))
        # The heartbeats of real nodes do not coincide either.
        time.sleep(0.33)
    owner, member, _ = rates(machine_counters, nodes, IDLE_S).values()
    expect(all(one.poll() is None for one in processes), "a process of the floor has exited")
    report(row="three", system="floor", member=member, owner=owner)


def of_pacemaker() -> None:
    (cluster := Pacemaker()).form()
    busy = place(cluster, cluster.add_workload("web", pause_s=TICK_S), is_on_owner=False)
    roles = {"owner": (owner := cluster.owner()), "member": cluster.other(owner, busy)}
    time.sleep(5)
    costs = rates(machine_counters, cluster.nodes, IDLE_S)
    shares = {role: {"cpu_percent": costs[node]["cpu_percent"]} for role, node in roles.items()}
    version = find(r"^Pacemaker ([\d.]+)", cluster.sh("pacemakerd --version"))[1]
    report(row="three", system="pacemaker", version=version, **shares)


def idle(program: Path, previous: Path | None, nodes: int, groups: int) -> None:
    """The processor time and wake-ups of all processes of a node, next to Pacemaker and a floor."""
    for row, size in {"three": (3, 1), "groups": (3, groups), "nodes": (nodes, nodes)}.items():
        if previous:
            with own_machines(program):
                of_qctl(row, "previous", previous, *size)
        with own_machines(program):
            costs = of_qctl(row, "qctl", program, *size)
        if row == "three":
            with own_machines(program):
                of_floor(costs)
            with own_machines(program):
                of_pacemaker()


def service_counters(node: Racked) -> Cost:
    service = node.service()
    counters = find(r"\blan:(.*)", Path(f"/proc/{service}/net/dev").read_text())[1].split()
    packets = int(counters[1]) + int(counters[9])
    return {"packets_per_s": packets, "cpu_percent": 100 * processor_seconds(service)}


def growth(program: Path, nodes: int) -> None:
    """The packets, processor time and memory of the service while nodes join, with a group each."""
    with own_machines(program):
        rack = Rack()
        for size in sorted({min(size, nodes) for size in (4, 8, 16, 32, 64)}):
            rack.grow(size, has_workloads=True)
            time.sleep(SETTLE_S)
            costs = rates(service_counters, rack.nodes, IDLE_S)
            for node, cost in costs.items():
                for key, field in ("rss_mb", "VmRSS"), ("anonymous_mb", "RssAnon"):
                    cost[key] = round(kibibytes([node.service()], "status", field) * 1024 / 1e6, 1)
            owner, members = costs.pop(rack.owner()), costs.values()
            member = {key: statistics.median_high(one[key] for one in members) for key in owner}
            report(kind="idle", nodes=size, member=member, owner=owner)
