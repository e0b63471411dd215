"""The verdicts on what a client saw. Each returns what is wrong, or nothing."""

from collections.abc import Iterable, Iterator
from itertools import combinations, groupby
from typing import Any, NamedTuple

from matrix.polling import Attempt, Downtime, describe, is_true


class Report(NamedTuple):
    """What `status` said on one node. No answer counts as not healthy."""

    time: float
    is_healthy: bool
    problems: tuple[str, ...] = ()


# By the name of the node.
Reports = dict[str, list[Report]]


class Gap(NamedTuple):
    """From the first failed request to the next one that was answered."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


def gaps(attempts: list[Attempt], since: float, now: float) -> list[Gap]:
    """A gap that has not ended lasts until now."""
    found, start = [], None
    for attempt in attempts:
        if attempt.ended < since:
            continue
        if not attempt.node and start is None:
            start = attempt.sent
        elif attempt.node and start is not None:
            found.append(Gap(start, attempt.sent))
            start = None
    return found if start is None else [*found, Gap(start, now)]


def no_lost_write(acknowledged: set[int], stored: set[int]) -> str | None:
    lost = sorted(acknowledged - stored)
    return f"{len(lost)} acknowledged writes are lost, first {lost[0]}" if lost else None


def one_writer(writers: Iterable[str]) -> str | None:
    """Takes the writer of each write, in order. One that has been replaced must not write again."""
    replaced = set()
    for writer, _ in groupby(writers):
        if writer in replaced:
            return f"{writer} wrote after its successor"
        replaced.add(writer)
    return None


def true_journal(acknowledged: set[int], journal: str) -> dict[str, str | None]:
    """A second writer shows either in the journal, or by the writes that are missing there."""
    rows = [line.split() for line in journal.splitlines()]
    if damaged := [row for row in rows if len(row) != 2 or not row[1].isdecimal()]:
        return {"writes": f"the journal has a damaged line: {damaged[0]}"}
    return {
        "writes": no_lost_write(acknowledged, {int(number) for _, number in rows}),
        "writers": one_writer(writer for writer, _ in rows),
    }


def returns_in_time(found: list[Gap], limit_s: float) -> str | None:
    total = sum(gap.seconds for gap in found)
    return f"down for {total:.1f} s; the limit is {limit_s:g} s" if total > limit_s else None


def healthy_spans(gap: Gap, reports: list[Report]) -> Iterator[float]:
    during = (one for one in reports if gap.start <= one.time <= gap.end)
    for is_healthy, run in groupby(during, lambda one: one.is_healthy):
        times = [one.time for one in run]
        if is_healthy:
            yield times[-1] - times[0]


def honest_status(found: list[Gap], reports: Reports, notice_s: float) -> str | None:
    """The fault and its repair may each go unnoticed, but a service that flaps may not."""
    for node, all_reports in reports.items():
        spans = [span for gap in found for span in healthy_spans(gap, all_reports)]
        if max(spans, default=0) > notice_s or sum(spans) > 2 * notice_s:
            return f"{node} said healthy for {sum(spans):.0f} s while the client failed"
    return None


def true_history(entries: list[dict[str, Any]], seen: Downtime, hiccup_s: float) -> str | None:
    if is_true(entries, seen) if entries else seen.least <= hiccup_s:
        return None
    return f"the client saw {seen.seconds:.2f} s; history says {describe(entries)}"


def one_holder(addresses: dict[str, set[str]]) -> str | None:
    """Takes the addresses of each node."""
    for one, other in combinations(addresses, 2):
        if shared := addresses[one] & addresses[other]:
            return f"{one} and {other} both have {min(shared)}"
    return None


def heals(reports: Reports, found: list[Gap], since: float) -> str | None:
    """Since that moment, every node must have said healthy, and the client must not have failed."""
    for node, all_reports in reports.items():
        recent = [one.is_healthy for one in all_reports if one.time >= since]
        if not recent or not all(recent):
            return f"{node} does not say healthy"
    is_down = any(gap.end >= since for gap in found)
    return "the client still fails" if is_down else None
