"""The stored outcomes of the cells, the documented limits, and the table for the manual."""

import hashlib
import json
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from cell import DATA_VERDICTS, SABOTAGED, Cell, Outcome
from node_faults import FAULTS
from sites import EMULATED_SITES, IN_CONTAINERS, SITES


class Limit(NamedTuple):
    """Verdicts that may fail, for the reason under this letter in docs/reference/outages.md."""

    note: str
    cells: str
    # A pattern, like that of the cells.
    groups: str
    verdicts: tuple[str, ...]
    needs_interruption: bool = False


LIMITS = [
    Limit("a", "*.large-packets.active.*", "*", ("time", "history")),
    Limit("a", "*.large-packets.*", "*", ("time",), needs_interruption=True),
    Limit("b", "plain.large-packets.owner.*", "db", ("time", "history")),
    Limit("c", "plain.full-disk.active.*", "db", ("time", "history")),
    Limit("d", "plain.large-packets.standby.*", "db", ("history",)),
    Limit("d", "plain.hung.standby.*", "db", ("history",)),
    *(
        Limit("d", f"san.{fault}.{role}.*", "db", ("history",))
        for fault in ("power", "stun", "partition", "read-only")
        for role in ("standby", "owner")
    ),
    Limit("d", "san.one-path.active*", "*", ("history",)),
    Limit("e", "powered.partition.active*", "mail", ("history",)),
    Limit("f", "san.large-packets.*", "db", ("time", "history")),
    Limit("g", "san.hung.active.*", "guest", ("time", "history")),
    Limit("h", "san.*-data.*", "files", ("errors",)),
    Limit("h", "san.full-data.*", "files", ("history",)),
]


def limit(cell: Cell, group: str, outcome: Outcome, verdict: str) -> Limit | None:
    if outcome.is_moved_to_victim:
        cell = cell._replace(role="active")
    limits = (one for one in LIMITS if outcome.is_interrupted or not one.needs_interruption)
    fitting = (one for one in limits if fnmatch(cell.name, one.cells) and verdict in one.verdicts)
    return next((one for one in fitting if fnmatch(group, one.groups)), None)


class Results:
    """Each program has a folder of its own, so that no result outlives a change of the code."""

    def __init__(self, directory: Path, program: Path, seed: int | None) -> None:
        with program.open("rb") as file:
            directory /= hashlib.file_digest(file, "sha256").hexdigest()[:12]
        self.directory = directory if seed is None else directory / f"seed-{seed}"
        self.directory.mkdir(parents=True, exist_ok=True)

    def file(self, cell: Cell) -> Path:
        return self.directory / f"{cell.name}.json"

    def log(self, cell: Cell) -> Path:
        return self.directory / f"{cell.name}.log"

    def store(self, cell: Cell, outcomes: dict[str, Outcome]) -> None:
        self.file(cell).write_text(json.dumps(outcomes))

    def forget(self, cell: Cell) -> None:
        self.file(cell).unlink(missing_ok=True)
        self.log(cell).unlink(missing_ok=True)

    def load(self, cell: Cell) -> dict[str, Outcome]:
        stored = json.loads(self.file(cell).read_text()) if self.file(cell).exists() else {}
        return {group: Outcome(*outcome) for group, outcome in stored.items()}

    def has_passed(self, cell: Cell) -> bool:
        outcomes = self.load(cell)
        failures = [(group, one, name) for group, one in outcomes.items() for name in one.failures]
        if cell in SABOTAGED:
            return {verdict for _, _, verdict in failures} >= SABOTAGED[cell]
        return bool(outcomes) and all(limit(cell, *failure) for failure in failures)

    def has_healed(self, cell: Cell) -> bool:
        """Whether the cell's cluster and data are fit for another cell."""
        outcomes, damage = self.load(cell).values(), DATA_VERDICTS | {"healing"}
        return bool(outcomes) and all(damage.isdisjoint(one.failures) for one in outcomes)

    def describe(self, cell: Cell) -> str:
        outcomes = self.load(cell)
        if not outcomes:
            log = self.log(cell)
            return f"{cell.name}: " + (f"no result; see {log}" if log.exists() else "not run")
        times = ", ".join(f"{group} {one.down_s:.1f} s" for group, one in outcomes.items())
        lines = [f"{cell.name}: {times}"]
        for group, outcome in outcomes.items():
            for verdict, text in outcome.failures.items():
                known = limit(cell, group, outcome, verdict)
                word = f"limit {known.note}" if known else "FAILED"
                lines += [f"    {'detected' if cell in SABOTAGED else word}: {group}: {text}"]
        return "\n".join(lines)

    def entry(self, cells: list[Cell], group: str) -> str:
        """Returns the longest time without service under any quorum."""
        if any(self.log(cell).exists() and not self.load(cell) for cell in cells):
            return "(failed)"
        found = [(cell, self.load(cell)[group]) for cell in cells if group in self.load(cell)]
        if not found:
            return "?"
        limits = [limit(cell, group, one, name) for cell, one in found for name in one.failures]
        notes = sorted({f"({one.note})" if one else "(failed)" for one in limits})
        seconds = max(one.down_s for _, one in found)
        is_lasting = any("time" in one.failures for _, one in found)
        figure = "down" if is_lasting else f"{seconds:.{int(0.05 < seconds < 10)}f}"
        return " ".join([figure, *notes])

    def table(self, cells: list[Cell], sites: list[str]) -> str:
        columns = [(site, one.group, one.spared_by) for site in sites for one in SITES[site]]
        titles = [one.title for site in sites for one in SITES[site]]
        lines = [f"| fault | on | {' | '.join(titles)} |", "|---|---|" + "--:|" * len(titles)]
        for name, fault in FAULTS.items():
            for role in fault.roles:
                row = [one for one in cells if (one.fault, one.role) == (name, role)]
                if not any(one.site in sites for one in row):
                    continue
                entries = [
                    self.entry([one for one in row if one.site == site], group)
                    if name not in spared_by
                    else "–"
                    for site, group, spared_by in columns
                ]
                lines += [f"| {fault.title} | {role} | {' | '.join(entries)} |"]
        return "\n".join(lines)

    def tables(self, cells: list[Cell]) -> str:
        return "\n\n".join(self.table(cells, [*sites]) for sites in (IN_CONTAINERS, EMULATED_SITES))
