"""The faults that every kind of replicated group must survive."""

from collections.abc import Callable, Sequence

from matrix.checks import find, say
from matrix.machine import Machine
from rows.replication.group import Replicated

Group = Replicated[Machine]


def lost_standby(db: Group) -> None:
    """Writes go on while a standby has no power, and it becomes current again."""
    db.survive(db.well()[1])


def lost_primary(db: Group) -> None:
    """A standby takes over with every acknowledged write, and the old primary follows it."""
    db.survive(db.well()[0])


def power_cut(db: Group) -> None:
    """No acknowledged write is lost when all nodes lose their power at once."""
    db.lose(*db.well())
    db.bring()


def move(db: Group) -> None:
    """A move loses no acknowledged write."""
    target = db.well()[-1]
    target.qctl(f"group move db {target.name}")


def cut_off(db: Group) -> None:
    """A primary that was cut off gives up its unacknowledged writes, and follows its successor."""
    primary, standby, *_ = db.well()

    def is_replaced() -> bool:
        return standby.status().get("groups", [{}])[0].get("node") not in (None, primary.name)

    with primary.silenced():
        db.until("a takeover", is_replaced)
        db.until_writes()


def leave_stale_copy(db: Group, meanwhile: Callable[[], object]) -> tuple[Machine, Machine]:
    """Only the standby runs afterwards, and it lacks acknowledged writes."""
    primary, standby = db.well()
    db.go_on_without(standby)
    meanwhile()
    db.lose(primary)
    db.bring(standby)
    db.until_refused("current cop")
    return primary, standby


def stale_copy(db: Group) -> None:
    """A copy that lacks acknowledged writes is not promoted, and status names the current one."""
    primary, standby = leave_stale_copy(db, db.until_writes)
    find(rf"(^| ){primary.name}([ ,]|$)", db.cluster.group("db")["why"])
    standby.refuses(f"group start db --from {standby.name}", "permanently lost")
    db.bring()


def accepted_loss(db: Group, meanwhile: Callable[[], object] = lambda: None) -> None:
    """An operator can continue from a stale copy, and the newer one waits for a refill."""
    excuse = db.mark()
    primary, standby = leave_stale_copy(db, meanwhile)
    excuse()
    db.group("start", f"--from {standby.name} --yes")
    db.bring()
    db.refill(primary)


def in_turn(db: Group, faults: Sequence[Callable[[Group], object]], rounds: int) -> None:
    for number in range(rounds):
        fault = faults[number % len(faults)]
        say(fault.__name__)
        fault(db)
