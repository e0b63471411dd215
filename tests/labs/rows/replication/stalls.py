"""Servers that crash, hang, or run out of disk space or connections."""

import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from matrix.checks import expect, find, until
from rows.replication.database import Database, adopted
from rows.replication.host import Host, children, send

stalls = adopted("pg-stalls")


def stop_replay(standby: Host) -> None:
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"
    send(signal.SIGSTOP, int(standby.sql(query)))


def write_log_until(db: Database, look: Callable[[], object]) -> None:
    def is_done() -> object:
        with suppress(OSError), closing(db.connect()) as connection:
            connection.ask("SELECT pg_logical_emit_message(true, 'fill', repeat('x', 3 << 20))")
        return look()

    db.until("a full disk to show", is_done)


@stalls.row()
def crash(db: Database) -> None:
    """The group recovers from a crash of its primary."""
    db.ready()[0].crash()


@stalls.row()
def full_primary(db: Database) -> None:
    """A primary with a full disk fails over."""
    primary, standby = db.ready()
    with primary.full_disk():
        write_log_until(db, lambda: db.copy_on(standby).get("primary"))
        db.until_writes()


@stalls.row()
def full_standby(db: Database) -> None:
    """A standby with a full disk is reported, and neither stops commits nor forces checkpoints."""
    _, standby = db.ready()
    with standby.full_disk():
        write_log_until(db, lambda: "is full" in str(db.copy_on(standby)))
        db.until_writes()
        db.ask("CHECKPOINT")
        before = db.ask(last := "SELECT checkpoint_lsn FROM pg_control_checkpoint()")
        time.sleep(12)
        db.answers(last, before)


@stalls.row()
def full_connections(db: Database) -> None:
    """A primary without a free connection runs on, and its standby comes back."""
    _, standby = db.ready()
    with db.checked_each_second(), ExitStack() as connections:
        first = connections.enter_context(closing(db.connect()))
        with suppress(OSError):
            while True:
                connections.enter_context(closing(db.connect()))
        db.lose(standby)
        db.until_writes()
        db.bring()
        until("current copies", db.healthy_primary, 240)
        # A restart or a crash of the primary would have ended this session.
        first.ask("SELECT 1")


@stalls.row()
def hung_standby(db: Database) -> None:
    """A standby whose postmaster hangs can still take over."""
    send(signal.SIGSTOP, db.ready()[1].postmaster())
    db.fail_over()


@stalls.row(how=["paused", "hung"])
def stalled_replay(db: Database, how: str) -> None:
    """A standby whose replay stands still is promoted only with all that it has stored."""
    primary, standby = db.ready()
    if how == "paused":
        standby.sql("SELECT pg_wal_replay_pause()")
        db.until_said("replay is paused", standby)
    else:
        stop_replay(standby)
    db.until_writes()
    db.survive(primary)


@stalls.row()
def frozen_start(db: Database) -> None:
    """A start that is frozen for lack of a quorum does not fail."""
    primary, standby = db.ready()
    # The primary stays closed for some seconds, because it waits for this standby.
    stop_replay(standby)
    progress = primary.files / "run/copies/db/postgresql/progress"
    old = progress.read_text()
    primary.crash()
    until("a start", lambda: (now := progress.read_text()) != old and "running" in now, pause=0.001)
    db.lose(*(one for one in db.cluster.members() if one is not primary))
    time.sleep(15)
    db.bring()
    db.ready()
    expect("cannot run: PostgreSQL did not answer" not in (said := primary.qctl("events")), said)


@stalls.row()
def flapping_standby(db: Database) -> None:
    """A standby that is lost again as soon as commits wait for it hangs none of them."""
    _, standby = db.ready()
    for _round in range(2):
        db.survive(standby)
        db.until("commits to wait", lambda: db.ask("SHOW synchronous_standby_names"))


@stalls.row()
def lost_target(db: Database) -> None:
    """In a move, the old primary is a standby before its successor runs, and can take over."""
    primary, standby = db.ready()
    # Its receiver goes on, but the server cannot be promoted.
    send(signal.SIGSTOP, standby.postmaster())
    db.group("move", f"{standby.name} --wait 0")
    primary.until_sql("SELECT pg_is_in_recovery()", "t")
    expect(primary.sql("SHOW primary_conninfo") == "", "the old primary started too late")
    db.survive(standby)


@stalls.row()
def slow_recovery(db: Database) -> None:
    """A standby that replays only a segment every 20 s is left to become consistent."""
    _, standby = db.ready()

    def title(process: int) -> str:
        return Path(f"/proc/{process}/cmdline").read_text()

    def recovering() -> int | None:
        with suppress(OSError, ValueError):
            processes = children(standby.postmaster())
            return next((one for one in processes if "recovering" in title(one)), None)
        return None

    def replay_segment() -> None:
        before = title(startup)
        send(signal.SIGCONT, startup)
        until("the next segment", lambda: title(startup) != before, pause=0.001)
        send(signal.SIGSTOP, startup)

    with db.altered(max_wal_size="1GB", wal_keep_size="1GB"), standby.not_copied_anew():
        db.ask("CHECKPOINT")
        db.ask("CREATE TABLE bulk AS SELECT generate_series(1, 1000000); DROP TABLE bulk")
        db.ask("SET synchronous_commit = remote_apply; INSERT INTO numbers VALUES (0)")
        db.survive(standby)
        startup = until("a recovery", recovering, pause=0.001)
        for _step in range(4):
            replay_segment()
            time.sleep(20)
            expect(recovering() == startup, "the recovery was ended")
        # Otherwise the recovery was too short for this row.
        find("FATAL", standby.sql("SELECT"))
        send(signal.SIGCONT, startup)
        db.ready()
