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
        unit = {"us": "µs", "% of a core": "%"}.get(unit, unit)
        rows.append([label, *(number(value, unit) for value in (median, least, most)), count])
    return table(["what", "median", "min", "max", "samples"], rows)


def round_trips(output: str) -> str:
    names = ["TEST UNIT READY", "PR IN, READ FULL STATUS", "READ of one block"]
    return bench_series(output, {name: name for name in names})


def hand_over(output: str) -> str:
    labels = {
        "parked, and the next told: next held": "a notified hand-over, until the disk is held",
        "parked, and the next told: next owner": "… until the next node is the owner",
        "parked: next owner": "the same if the next node finds out by polling",
        "hand-over: next owner": "the same without a quorum log",
        "defender: processor time": "defending a disk: share of one core",
        "defender: resident": "defending a disk: memory",
    }
    return bench_series(output, labels)


def sanlock(output: str) -> str:
    return find(r"\| added to each command.*(\n\|.*)+", output)[0]


def takeover(output: str) -> str:
    labels = {
        "owner killed: next held": "the owner is killed, until the disk refuses it",
        "owner killed: beyond the wait": "… of which beyond the protocol's waits",
        "owner killed: next owner": "the owner is killed, until there is a new owner",
    }
    return bench_series(output, labels)


# A line of `changes`: the system, its rate and its median latency.
RATE = r"\n  (\S.*?) +(\d+) a second +p50 ([\d.]+) ms.*"


def file_system(output: str) -> str:
    """Fails for a run in memory, whose changes were not durable."""
    return find(r"^the files are on (\S+)", output)[1]


def changes(output: str) -> str:
    rows = []
    for found in re.findall(r"(\d+ client.*)" + RATE * 3, output):
        load, _, ours, our_ms, _, theirs, their_ms, _, at_once, at_once_ms = found
        row = [load, f"{number(theirs)} ({number(their_ms, 'ms')})"]
        for rate, ms in (ours, our_ms), (at_once, at_once_ms):
            row += [f"{number(rate)} ({number(ms, 'ms')})", f"{int(rate) / int(theirs):.1f}"]
        rows.append(row)
    etcd = "etcd " + find(r"^etcd has version (\S+)", output)[1]
    head = ["changes/s (latency)", etcd, "qctl", "ratio", "qctl with `at_once`", "ratio"]
    _, flushes, flush_ms = find("^bare writes.*" + RATE, output).groups()
    return (
        f"{table(head, rows)}\n\nAll files are on {file_system(output)}, where one thread writes"
        f" and flushes 4 KiB {number(flushes)} times a second ({number(flush_ms, 'ms')})."
    )


def three_disks(output: str) -> str:
    one, _, _, other, _, _ = find(RATE * 2, output).groups()
    head = [f"load, on {file_system(output)}", f"{one}, changes/s", f"{other}, changes/s", "ratio"]
    rows = []
    for found in re.findall(r"(\d+ client.*)" + RATE * 2, output):
        load, _, ours, our_ms, _, theirs, their_ms = found
        rates = [number(ours), number(theirs), f"{int(ours) / int(theirs):.1f}"]
        rows.append([load, *rates, number(our_ms, "ms"), number(their_ms, "ms")])
    return table([*head, f"{one}, latency", f"{other}, latency"], rows)


def change_cost(output: str) -> str:
    threads = {
        "the owner's deciding thread": r"a  exe",
        "the deciding threads of the two members": r"[bc]  exe",
        "QUIC on the three nodes": r"\w  qctl-records",
        "HTTP": r"a  qctl-admin",
        "the log, iSCSI and the emulated disk": r"a  log|a  disk 0|disk0  \S+",
        "the files of the three replicas": r"\w  qctl-store",
        "the clients": r"clients",
        "in all": r"a change",
    }
    rows = []
    for label, names in threads.items():
        line = find(rf"^    (?:{names}) +([\d.]+) µs", output).re
        rows.append([label, number(sum(map(float, line.findall(output))), "µs")])
    return table(["part", f"CPU time for one change, on {file_system(output)}"], rows)


POWER_LOSS = "a machine that runs the service loses its power"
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
        "the same, and it coordinates the cluster": "… if that node coordinated the cluster",
        PLANNED_MOVE: "downtime of a planned move",
        "all machines start, until the service runs": "all nodes start, until the service runs",
        "an idle machine: memory": "an idle node: memory",
        "an idle machine: share of one core": "an idle node: share of one core",
    }
    peer = find(r"^Pacemaker [\d.]+, Corosync [\d.]+", output)[0]
    rows = [[label, *pacemaker_row(output, name)] for name, label in labels.items()]
    rows.insert(list(labels).index(PLANNED_MOVE) + 1, bare_restart_row(output))
    return table(["median (range)", "qctl", peer, "ratio"], rows)


def headline(output: str) -> str:
    def medians_ms(name: str) -> list[float]:
        return [float(cell.split()[0]) for cell in pacemaker_row(output, name)[:2]]

    loss = [f"{ms / 1000:.1f} s" for ms in medians_ms(POWER_LOSS)]
    move = [number(ms, "ms") for ms in medians_ms(PLANNED_MOVE)]
    rows = [
        ["a machine loses power, until its service runs again", loss[0], f"Pacemaker: {loss[1]}"],
        ["downtime of a planned move", move[0], f"Pacemaker: {move[1]}"],
    ]
    return table(["median, on three nodes, files in memory", "qctl", "in the same run"], rows)


def changes_headline(output: str) -> str:
    _, flushes, _ = find("^bare writes.*" + RATE, output).groups()
    rows = []
    for load, bare in ("1 client", flushes), ("16 clients", None):
        _, ours, _, _, theirs, _ = find(f"^{load}" + RATE * 2, output).groups()
        rows.append([load, number(ours), number(theirs), number(bare)])
    what = f"durable changes a second, on {file_system(output)}"
    return table([what, "qctl, one quorum disk", "etcd, three logs", "bare flushes"], rows)


def nodes(output: str) -> str:
    costs = {"packets_per_s": "", "cpu_percent": "%", "rss_mb": "MB", "anonymous_mb": "MB"}
    idle = [
        [size["nodes"]]
        + [number(size[role][key], costs[key]) for role in ("member", "owner") for key in costs]
        for size in json_lines(output, "idle")
    ]
    labels = {
        "member": "a member loses power",
        "owner": "the owner loses power",
        "rack": "a rack of {lost} loses power",
        "disk_pause": "one node is off, and the disk pauses",
        "rack_boot": "that rack boots all at once",
        "network_cut": "the network between the nodes fails for 0.8 s",
        "power_cycle": "all nodes are switched off and on",
    }
    failures = [
        [labels[one["scenario"]].format_map(one), one["nodes"]]
        + [number(one[key], "s") for key in ("failover_s", "others_pause_s")]
        for one in json_lines(output, "failure")
    ]
    usage = ["CPU", "memory", "private"]
    idle_head = ["nodes", "member: packets/s", *usage, "owner: packets/s", *usage]
    failure_head = ["fault", "nodes", "groups run again after", "longest gap of other groups"]
    return f"{table(idle_head, idle)}\n\n{table(failure_head, failures)}"


def groups(output: str) -> str:
    rows = [
        [number(size["groups"])]
        + [number(size[key], "ms") for key in ("change_ms", "status_ms", "plan_node_fails_ms")]
        + [f"{size['placed_groups']} in {number(size['placement_ms'], 'ms')}"]
        + [number(size["resident_mb"], "MB")]
        for size in json_lines(output)
    ]
    head = ["groups", "a change", "`status`", "`plan node-fails`", "a lost node's groups placed"]
    return table([*head, "memory"], rows)


def memory(output: str) -> str:
    keys = ("service", "monitor", "keepers", "private", "page_tables", "program")
    rows = [
        [size["groups"], *(number(size[f"{key}_mb"], "MB") for key in keys)]
        for size in json_lines(output)
    ]
    return table(["running groups", *keys[:3], "private, in all", "page tables", "program"], rows)


def growth(output: str) -> str:
    events = ("update", "join", "failover", "owner_loss", "rack_loss")
    rows = [
        [size["nodes"]]
        + [number(size[f"{role}_packets_per_second"]) for role in ("member", "owner")]
        + [
            f"{cost['messages']:,} in {number(cost['took_ms'], 'ms')}"
            for cost in (size[event] for event in events)
        ]
        for size in json.loads(output)["clusters"]
    ]
    head = ["nodes", "member: packets/s", "owner: packets/s", "a change", "a join"]
    return table([*head, "a member is lost", "the owner is lost", "a rack is lost"], rows)


def checks(output: str) -> str:
    load = find(r"^\d+ checks every \d+ s", output)[0]
    found = re.findall(r"^(tcp|http) .* (\S+)% +(\S+)%$", output, re.M)
    rows = [[scheme.upper(), f"{added} %", f"{bare} %"] for scheme, added, bare in found]
    return table([load, "added share of one core", "a bare loop in Python"], rows)


def results(output: str, patterns: dict[str, str]) -> str:
    """Builds a row from each pattern, whose group captures a figure with its unit."""
    rows = [[label, find(pattern, output)[1]] for label, pattern in patterns.items()]
    return table(["what", "result"], rows)


PAUSE = r".*?silent for at most (\d+ ms)"
SLOWEST = r".*?the slowest in (\d+ ms)"
# These labs take over once, so the upper end of a range is the only value.
TAKEOVER = r".*?runs elsewhere after (?:\d+ to )?(\d+ ms)"


def faults(output: str) -> str:
    patterns = {
        "all nodes lose power and one boots: until its group runs": r"back alone.*?ran (\d+ ms)",
        "a node's links are cut: from its freeze to the start elsewhere": r"ran for (\d+ ms)",
        "one network fails, then a node on the other: longest gap": "one network down" + PAUSE,
        "the disk stalls for 8 s: longest gap": "disk silent for 8 s" + PAUSE,
        "the cluster service is killed and restarted: longest gap": "service killed" + PAUSE,
    }
    return results(output, patterns)


def disk_sets(output: str) -> str:
    patterns = {
        "the owner loses power: failover with three disks": "with three disks" + TAKEOVER,
        "… relative to one disk": r"([\d.]+) times as long as with one",
        "each disk is lost in turn: slowest change": "each disk lost" + SLOWEST,
        "… longest gap of the group": "each disk lost" + PAUSE,
        "one disk stalls for 20 s: slowest change": "stalls for 20 s" + SLOWEST,
    }
    return results(output, patterns)


def witness(output: str) -> str:
    patterns = {
        "the owner loses power, and its disk with it: failover": "the owner's disk" + TAKEOVER,
        "… while 5 % of the witness's packets are lost": "5 % of the packets" + TAKEOVER,
        "… with a full database, over 50 ms and 10 Mbit/s": "50 ms and 10 Mbit/s" + TAKEOVER,
        "memory of the witness": r"([\d.]+ MB) resident",
        "… without the program's pages": r"([\d.]+ MB) of its own",
    }
    return results(output, patterns)


def console(output: str) -> str:
    patterns = {
        "the service with four groups and ten viewers": r"ten viewers: the service uses (.*)",
        "… with no viewer": r"no viewer: the service uses (.*)",
        "a search among 1000 groups": r"1000 groups took (\d+ ms)",
    }
    return results(output, patterns)


def guests(output: str) -> str:
    patterns = {
        "median downtime of an idle guest's live move": r"^downtime, .*qctl (\d+ ms)",
        "… with `virsh migrate` alone": r"^downtime, .*virsh migrate (\d+ ms)",
        "a host loses power, until the guest's boot sector runs": r"boot sector after (\d+ ms)",
        "`node pause`, including 5 s that the last guest must stay up": r"empty after (\d+ ms)",
    }
    return results(output, patterns)


def replication(output: str) -> str:
    # Each cluster of a lab ends with this line, and the first one has two nodes.
    first_cluster = output[: find("acknowledged transactions, none lost", output).start()]
    found = re.findall(r"loss of (.*), (\d+) times.* of (.* s), and at most (.* s)", first_cluster)
    return table(["who loses power", "samples", "median wait of writes", "longest"], found)
