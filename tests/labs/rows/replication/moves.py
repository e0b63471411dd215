"""What a move keeps that replication does not carry: unlogged tables, slots and the archive."""

from subprocess import DEVNULL, PIPE, Popen

from matrix.checks import expect
from rows.replication.database import ARCHIVE, Database, adopted

moves = adopted("pg-moves")
SLOTS = "SELECT count(*) FROM pg_replication_slots"


def expect_move_refused(db: Database, reason: str) -> None:
    primary, standby = db.ready()
    primary.until_says(f"group move db {standby.name} --dry-run", reason, 120)
    primary.says(f"node pause {primary.name}", reason)


def until_reported(db: Database, text: str) -> None:
    primary, _ = db.ready()
    primary.until_says("events db", f"has {text}", 120)
    primary.until_says("history db", text, 120)


@moves.row()
def in_place(db: Database) -> None:
    """A move promotes the standby without a restart, and no copy becomes stale."""
    _, standby = db.ready()
    server, stale = standby.postmaster(), standby.qctl("events").count("no longer on")
    db.group("move", standby.name)
    db.ready()
    expect(standby.postmaster() == server, "the standby was restarted for its promotion")
    expect(standby.qctl("events").count("no longer on") <= stale, "a copy was stale")


@moves.row()
def unlogged_table(db: Database) -> None:
    """Unlogged rows survive a restart and a stop, and a move loses them only with consent."""
    db.ready()
    db.ask("CREATE UNLOGGED TABLE unlogged (n int PRIMARY KEY, more text)")
    db.group("move")
    db.ask("INSERT INTO unlogged VALUES (1)")
    db.group("restart")
    expect_move_refused(db, reason := "would lose the rows of unlogged tables")
    primary, standby = db.ready()
    primary.says(f"group set db only={standby.name}", reason)
    db.group("stop")
    db.group("set", f"prefer={standby.name}")
    db.group("start")
    db.group("set", "prefer=")
    expect(db.ready()[0] is primary, "the group has started without its rows")
    db.answers("SELECT n FROM unlogged", "1")
    db.group("set", "discard_unlogged=yes")
    db.group("move")
    until_reported(db, "lost the rows of unlogged tables")
    db.group("set", "discard_unlogged=")
    db.ask("DROP TABLE unlogged")


@moves.row()
def own_slots(db: Database) -> None:
    """Slots move with their unread changes, and a failover reports their loss."""
    db.ask("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
    db.ask("SELECT pg_create_physical_replication_slot('receiver', true)")
    db.ask("CREATE TABLE fed AS SELECT generate_series(1, 100)")
    unread = "pg_logical_slot_peek_changes('feed', NULL, NULL) WHERE data ~ '^table public.fed:'"
    for _move in range(2):
        primary, standby = db.ready()
        db.group("move", standby.name)
        db.answers(f"SELECT count(*) FROM {unread}", "100")
        db.answers(SLOTS, "2")
        primary.until_sql(SLOTS, "0")
    with db.ready()[1].setting("max_replication_slots = 1"):
        expect_move_refused(db, "too low a max_replication_slots")
    db.fail_over()
    until_reported(db, "lost the replication slot feed")
    db.ask("DROP TABLE fed")


@moves.row()
def hanging_archive(db: Database) -> None:
    """A move waits neither for the archive nor for a logical client, and loses nothing of them."""
    primary, standby = db.ready()
    db.ask("SELECT pg_create_logical_replication_slot('plain', 'test_decoding')")
    script = primary.as_postgres("pg_recvlogical -d postgres -S plain --start --no-loop -f -")
    # Nobody reads its output, so it stalls.
    with Popen(primary.command(script), stdout=PIPE, stderr=DEVNULL) as client:
        primary.until_sql("SELECT active FROM pg_replication_slots", "t")
        db.ask("CREATE TABLE bulk AS SELECT generate_series(1, 20000); DROP TABLE bulk")
        (ARCHIVE / "away").touch()
        segment = db.archive_segment()
        db.group("move", standby.name)
        (ARCHIVE / "away").unlink()
        client.kill()
    db.ready()
    db.archive_segment()
    db.group("restart")
    db.until("the log to be archived later", segment.exists)
    primary.until_sql(SLOTS, "0")
    db.ask("SELECT pg_drop_replication_slot('plain')")
