"""Turns the output of each benchmark into Markdown. A missing figure is an error."""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    first, *rest = (f"| {' | '.join(map(str, row))} |" for row in (head, *rows))
    if not rest:
        raise ValueError(f"the output has no figures for {first}")
    return "\n".join([first, "|---" * len(head) + "|", *rest])


def number(value: float | str | None, unit: str = "") -> str:
    """Rounds to three significant digits, or to a whole number if that has more."""
    if value is None:
        return "–"
    value = float(value)
    return f"{value:{',.0f' if value >= 100 else '.3g'}} {unit}".strip()


def find(pattern: str, output: str) -> re.Match[str]:
    found = re.search(pattern, output, re.M)
    if not found:
        raise ValueError(f"the output has no line that matches {pattern}")
    return found


def json_lines(output: str, kind: str | None = None) -> list[dict[str, Any]]:
    records = [json.loads(line) for line in output.splitlines() if line.startswith('{"')]
    return [record for record in records if record.get("kind") == kind]


def bench_series(output: str, labels: dict[str, str]) -> str:
    """Selects rows from the summary of `qctl bench`."""
    rows = []
    for name, label in labels.items():
        unit, values = find(rf"^{re.escape(name)} \((.*?)\) (.*)", output).groups()
        count, _late, least, median, _p99, _p999, most = values.split()
        rows.append([label, *(number(value, unit) for value in (median, least, most)), count])
    return table(["what", "median", "min", "max", "samples"], rows)


def takeover(output: str) -> str:
    labels = {
        "owner killed: next held": "the owner is killed, until the disk refuses it",
        "owner killed: beyond the wait": "… of which beyond the protocol's waits",
        "owner killed: next owner": "the owner is killed, until there is a new owner",
    }
    return bench_series(output, labels)


def pauses(output: str) -> str:
    sanlock = "sanlock " + find(r"^ *sanlock has version (\S+)", output)[1]
    labels = {
        "qctl": "qctl",
        "sanlock with io_timeout 1": f"{sanlock}, `io_timeout` 1 s",
        "sanlock with io_timeout 10": f"{sanlock}, `io_timeout` 10 s",
    }
    rows = []
    for name, label in labels.items():
        pause, ms = find(rf"^ *{name}: survived (\d+ s), took over in (\d+) ms", output).groups()
        rows.append([label, pause, number(int(ms) / 1000, "s")])
    return table(["system", "longest of these pauses survived", "takeover"], rows)


# A line of `changes`: the system, its rate and its median latency.
RATE = r"\n  (\S.*?) +(\d+) a second +p50 ([\d.]+) ms.*"


def file_system(output: str) -> str:
    """Fails for a run in memory, whose changes were not durable."""
    return find(r"^the files are on (\S+)", output)[1]


def changes(output: str) -> str:
    rows = []
    for load, *found in re.findall(r"(\d+ client.*)" + RATE * 4, output):
        names, rates, latencies = found[::3], found[1::3], found[2::3]
        rate = dict(zip(names, map(int, rates), strict=True))
        cell = {
            name: f"{number(rate[name])} ({number(ms, 'ms')})"
            for name, ms in zip(names, latencies, strict=True)
        }
        ratio = f"{rate['qctl'] / rate['etcd']:.2f}"
        rows.append([load, cell["qctl"], cell["etcd"], ratio, cell["at_once"]])
    etcd = "etcd " + find(r"^etcd has version (\S+)", output)[1]
    head = ["changes/s (latency)", "qctl", etcd, "ratio", "qctl with `at_once`"]
    _, flushes, flush_ms = find("^bare writes.*" + RATE, output).groups()
    return (
        f"{table(head, rows)}\n\nAll files are on {file_system(output)}, where one thread writes"
        f" and flushes 4 KiB {number(flushes)} times a second ({number(flush_ms, 'ms')})."
    )


POWER_LOSS = "a machine that runs the service loses its power"
COORDINATOR_LOSS = "the same, and it coordinates the cluster"
PLANNED_MOVE = "a planned move: time without the service"


def pacemaker_row(output: str, name: str) -> list[str]:
    theirs, ours, ratio = find(rf"^{name} +(\d.*?\)) +(\d.*?\)) +([\d.]+)$", output).groups()
    return [ours, theirs, ratio]


def bare_restart_row(output: str) -> list[str]:
    """The lower limit of a move, with the ratio of a cluster that would add nothing to it."""
    bare = find(r"without a cluster: (\d.*)", output)[1]
    theirs = pacemaker_row(output, PLANNED_MOVE)[1]
    best = float(theirs.split()[0]) / float(bare.split()[0])
    return ["… its limit: a restart without any cluster", bare, bare, f"at best {best:.1f}"]


def pacemaker(output: str) -> str:
    labels = {
        POWER_LOSS: "a node loses power, until its service runs elsewhere",
        COORDINATOR_LOSS: "… if that node coordinated the cluster",
        PLANNED_MOVE: "downtime of a planned move",
        "all machines start, until the service runs": "all nodes start, until the service runs",
        "an idle machine: memory": "an idle node: memory",
    }
    peer = find(r"^Pacemaker [\d.]+, Corosync [\d.]+", output)[0]
    rows = [[label, *pacemaker_row(output, name)] for name, label in labels.items()]
    rows.insert(list(labels).index(PLANNED_MOVE) + 1, bare_restart_row(output))
    return table(["median (range)", "qctl", peer, "ratio"], rows)


def two_nodes(output: str) -> str:
    """The output has several runs, each of which begins with Pacemaker's settings."""
    labels = {
        POWER_LOSS: "power loss",
        COORDINATOR_LOSS: "… of the coordinator",
        PLANNED_MOVE: "planned move",
    }
    rows = []
    for run in re.split(r"^(?=Pacemaker \d)", output, flags=re.M)[1:]:
        token, profile = find(r"token (\d+) ms", run)[1], find(r"profile (\w+)", run)[1]
        times = f"`{profile}`; {int(token) / 1000:g} s"
        rows += [[times, label, *pacemaker_row(run, name)] for name, label in labels.items()]
    return table(["profile; token", "downtime: median (range)", "qctl", "Pacemaker", "ratio"], rows)


def headline(output: str) -> str:
    def medians_ms(name: str) -> list[float]:
        return [float(cell.split()[0]) for cell in pacemaker_row(output, name)[:2]]

    loss = [f"{ms / 1000:.1f} s" for ms in medians_ms(POWER_LOSS)]
    move = [number(ms, "ms") for ms in medians_ms(PLANNED_MOVE)]
    rows = [
        ["a machine loses power, until the process runs again", loss[0], f"Pacemaker: {loss[1]}"],
        ["downtime of a planned move", move[0], f"Pacemaker: {move[1]}"],
    ]
    return table(["median for a process without a data disk", "qctl", "in the same run"], rows)


def changes_headline(output: str) -> str:
    _, flushes, _ = find("^bare writes.*" + RATE, output).groups()
    rows = []
    for load, bare in ("1 client", flushes), ("16 clients", None):
        _, ours, _, _, theirs, _ = find(f"^{load}" + RATE * 2, output).groups()
        rows.append([load, number(ours), number(theirs), number(bare)])
    what = f"durable changes a second, on {file_system(output)}"
    return table([what, "qctl, one quorum disk", "etcd, three logs", "bare flushes"], rows)


ROLES = "member", "owner"


def idle_records(output: str) -> dict[tuple[str, str], dict[str, Any]]:
    return {(record["row"], record["system"]): record for record in json_lines(output)}


def idle(output: str) -> str:
    def cell(cost: dict[str, float]) -> str:
        wake_ups = f" ({number(cost['wake_ups_per_s'])})" if "wake_ups_per_s" in cost else ""
        return number(cost["cpu_percent"], "%") + wake_ups

    def compared(ours: dict[str, float], theirs: dict[str, float]) -> list[str]:
        return [cell(theirs), f"{ours['cpu_percent'] / theirs['cpu_percent']:.2f}"]

    records, rows = idle_records(output), []
    labels = {
        "three": "3 nodes",
        "groups": "3 nodes, {groups:,} groups",
        "nodes": "{nodes} nodes",
    }
    pacemaker, floor = records["three", "pacemaker"], records["three", "floor"]
    for name, label in labels.items():
        ours = records[name, "qctl"]
        for role in ROLES:
            row = [f"{label.format(**ours)}: {role}", cell(ours[role])]
            if name == "three":
                row += [*compared(ours[role], pacemaker[role]), cell(floor[role])]
            else:
                row += ["–"] * 3
            rows.append(row)
    head = ["share of one core (wake-ups/s)", "qctl"]
    head += [f"Pacemaker {pacemaker['version']}", "ratio", "floor"]
    member, owner = (
        f"{number(cost['datagrams_sent_per_s'])} datagrams and"
        f" {number(cost['disk_commands_per_s'])} disk commands"
        for cost in (records["three", "qctl"][role] for role in ROLES)
    )
    traffic = f"Each second, a member of three sends {member},\nand the owner {owner}."
    return f"{table(head, rows)}\n\n{traffic}"


def idle_headline(output: str) -> str:
    records = idle_records(output)
    ours, theirs = records["three", "qctl"], records["three", "pacemaker"]
    labels = {"member": "an ordinary node", "owner": "the node that coordinates the cluster"}
    rows = [
        [label, *(number(system[role]["cpu_percent"], "%") for system in (ours, theirs))]
        for role, label in labels.items()
    ]
    return table(["share of one core while idle", "qctl", "Pacemaker"], rows)


def nodes(output: str) -> str:
    costs = {"packets_per_s": "", "rss_mb": "MB", "anonymous_mb": "MB"}
    rows = [
        [size["nodes"]]
        + [number(size[role][key], costs[key]) for role in ROLES for key in costs]
        for size in json_lines(output, "idle")
    ]
    usage = ["memory", "private"]
    return table(["nodes", "member: packets/s", *usage, "owner: packets/s", *usage], rows)


def groups(output: str) -> str:
    rows = [
        [number(size["groups"])]
        + [number(size[key], "ms") for key in ("change_ms", "status_ms", "plan_node_fails_ms")]
        + [f"{size['placed_groups']} in {number(size['placement_ms'], 'ms')}"]
        + [number(size[key], "MB") for key in ("resident_mb", "applier_resident_mb")]
        for size in json_lines(output)
    ]
    head = ["groups", "a change", "`status`", "`plan node-fails`", "a lost node's groups placed"]
    return table([*head, "the owner's memory", "after `config apply`"], rows)


def memory(output: str) -> str:
    keys = ("service", "monitor", "keepers", "private", "page_tables", "program")
    rows = [
        [size["groups"], *(number(size[f"{key}_mb"], "MB") for key in keys)]
        for size in json_lines(output)
    ]
    return table(["running groups", *keys[:3], "private, in all", "page tables", "program"], rows)
