"""Decides whether the operations on one lock are linearizable."""

from typing import NamedTuple


class Lock(NamedTuple):
    owner: str | None = None
    # The revision of the last write whose revision is known.
    revision: int = 0


class Operation(NamedTuple):
    began: float
    ended: float
    # The owner before and after it. A read and a refused write have the same in both.
    found: str | None
    left: str | None
    # The revision of a write, or that of the owner that a read has found. 0 if it is unknown.
    revision: int

    def applied_to(self, lock: Lock) -> Lock | None:
        if lock.owner != self.found:
            return None
        if self.found == self.left:
            return lock if self.revision in (0, lock.revision) else None
        if self.revision == 0:
            return Lock(self.left, lock.revision)
        return Lock(self.left, self.revision) if self.revision > lock.revision else None


def first_violation(history: list[Operation]) -> Operation | None:
    """Returns the first operation at whose end no order explains the history so far.

    It follows every possibility through time: a state of the lock, together with the running
    operations that have taken effect already.
    """
    events = [(one.began, False, index) for index, one in enumerate(history)]
    events += [(one.ended, True, index) for index, one in enumerate(history)]
    running: set[int] = set()
    possible = {(Lock(), frozenset[int]())}
    for _, is_end, index in sorted(events):
        if not is_end:
            running.add(index)
            continue
        unexplored = list(possible)
        while unexplored:
            lock, done = unexplored.pop()
            for other in running - done if index not in done else ():
                after = history[other].applied_to(lock)
                if after is not None and (after, done | {other}) not in possible:
                    possible.add((after, done | {other}))
                    unexplored.append((after, done | {other}))
        running.remove(index)
        possible = {(lock, done - {index}) for lock, done in possible if index in done}
        if not possible:
            return history[index]
    return None
