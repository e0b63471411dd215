"""The modes of replication that need three nodes, and the slots of two standbys."""

import signal
import time

from matrix.checks import expect, guarantee
from rows.replication.database import Database, adopted
from rows.replication.host import send
from rows.replication.serving import library_on, readers

three = adopted("pg-three", copies=3)
three.row()(readers)
RECEIVER = "SELECT pid FROM pg_stat_wal_receiver"


def until_waits_for(db: Database, rule: str) -> None:
    db.until(rule, lambda: db.ask("SHOW synchronous_standby_names").startswith(rule))


@three.row()
def second_sender(db: Database) -> None:
    """A standby whose old sender lingers confirms no commit in place of the other standby."""
    primary, twice, lagging = db.well()
    until_waits_for(db, "FIRST 2")
    senders = db.ask("SELECT pid FROM pg_stat_replication ORDER BY application_name")
    (old, stalled), receiver = map(int, senders.split()), int(twice.sql(RECEIVER))
    # A receiver that is younger than wal_retrieve_retry_interval is not replaced at once.
    time.sleep(5)
    send(signal.SIGSTOP, stalled)
    time.sleep(0.3)
    count = db.writes()
    send(signal.SIGSTOP, old)
    send(signal.SIGTERM, receiver)
    time.sleep(2)
    confirmed, state = db.writes() - count, db.copy_on(lagging, primary).get("state")
    send(signal.SIGCONT, old, stalled)
    expect(state == "current", f"{lagging.name} became stale too early for this row")
    guarantee(not confirmed, f"{lagging.name} was current without {confirmed} commits")


@three.row()
def slot_of_lost_standby(db: Database) -> None:
    """No slot retains log for a lost standby, or on a former primary."""
    primary, lost, other = db.well()
    retaining = "SELECT count(restart_lsn) FROM pg_replication_slots"
    primary.until_sql(retaining, "2")
    db.lose(lost)
    primary.until_sql(retaining, "1")
    db.bring()
    db.ready()
    db.group("move", other.name)
    other.until_sql(f"{retaining} WHERE active", "2")
    primary.until_sql(retaining, "0")


@three.row()
def too_few_slots(db: Database) -> None:
    """With too few slots the primary restarts, warns, and can refill a standby."""
    primary, standby, _ = db.well()
    with db.setting("max_replication_slots = 1"):
        db.group("restart")
        db.until_said("raise max_replication_slots", primary)
        db.ready()
        db.copy_anew(standby)
    db.group("restart")
    primary.until_sql("SELECT count(*) FROM pg_replication_slots WHERE active", "2")


@three.row()
def any_one(db: Database) -> None:
    """With acks=1 a stalled standby holds up no commit, and a failover loses none."""
    primary, slow, _ = db.well()
    db.group("set", "acks=1")
    until_waits_for(db, "ANY 1")
    send(signal.SIGSTOP, receiver := int(slow.sql(RECEIVER)))
    db.until_writes()
    until_waits_for(db, "ANY 1")
    db.lose(primary)
    send(signal.SIGKILL, receiver)
    db.until_writes()
    db.check()
    db.bring()
    db.ready()
    until_waits_for(db, "ANY 1")
    db.group("set", "acks=")
    until_waits_for(db, "FIRST 2")


@three.row()
def asynchronous(db: Database) -> None:
    """A strict group waits for its standby, and does not count or move to an asynchronous copy."""
    primary, near, far = db.well()
    db.group("set", f"async={far.name} strict=yes")
    until_waits_for(db, "FIRST 1")
    db.ready()
    expect(db.copy_on(far)["asynchronous"], "the copy is not asynchronous")
    primary.refuses(f"group move db {far.name}", "no current copy")
    db.lose(near)
    db.until_said("the group is strict", primary)
    primary.until_commits_wait()
    db.bring()
    db.ready()
    db.group("set", "async= strict=")


@three.row()
def missing_library(db: Database) -> None:
    """A standby without a function's library is reported, and a failover prefers the other one."""
    primary, flawed, sound = db.well()
    with library_on(db, primary, sound):
        db.until_fault("/mnt/extra", flawed)
        db.until("a forecast", lambda: db.cluster.group("db").get("next") == sound.name)
        db.go_on_without(primary)
        expect(db.cluster.group("db")["node"] == sound.name, f"{flawed.name} has taken over")
        db.bring()
