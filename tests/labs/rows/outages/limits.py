"""What a cell has measured, and which of its verdicts may or must fail."""

import json
from fnmatch import fnmatch
from typing import NamedTuple

from matrix.checks import expect, guarantee, say
from matrix.lab import lab

OUTCOMES = "outcomes.json"


class Cell(NamedTuple):
    site: str
    fault: str
    role: str
    quorum: str

    @property
    def name(self) -> str:
        return ".".join(self)


class Outcome(NamedTuple):
    down_s: float
    # The verdicts that have failed, by name.
    failures: dict[str, str]
    # The faulty node is then the group's active node, whatever the cell's role.
    is_moved_to_victim: bool = False
    # Whether the operator has stopped or moved the group.
    is_interrupted: bool = False


# The cells in which the lab breaks promises, and the verdicts that have to fail. Only the guest's
# data has a judge of its own.
DATA_VERDICTS = {"writes", "writers"}
VERDICTS = DATA_VERDICTS | {"time", "status", "history", "healing"}
SABOTAGED = {
    Cell("powered", "sabotage", "active", "multipath"): VERDICTS,
    Cell("san", "sabotage", "active", "multipath"): DATA_VERDICTS,
}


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


def conclude(cell: Cell, outcomes: dict[str, Outcome]) -> None:
    """Keeps the outcomes of the groups for the manual's table, and passes or fails the row."""
    (lab.results / OUTCOMES).write_text(json.dumps(outcomes))
    say(", ".join(f"{group} {one.down_s:.1f} s" for group, one in outcomes.items()))
    failed = set()
    for group, outcome in outcomes.items():
        for verdict, text in outcome.failures.items():
            known = limit(cell, group, outcome, verdict)
            say(f"{f'limit {known.note}' if known else 'violated'}: {group}: {verdict}: {text}")
            if not known:
                failed.add(verdict)
    if cell in SABOTAGED:
        expect(failed >= SABOTAGED[cell], f"the judge has missed: {SABOTAGED[cell] - failed}")
    else:
        guarantee(failed.isdisjoint(DATA_VERDICTS), f"failed verdicts: {failed}")
        expect(not failed, f"failed verdicts: {failed}")
