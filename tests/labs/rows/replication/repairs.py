"""Copies that have diverged, fallen behind or been damaged, and that qctl repairs by itself."""

import shutil
import signal
import subprocess

from matrix.checks import find, until
from rows.replication.database import Database, adopted
from rows.replication.host import Host, send

repairs = adopted("pg-repairs")


def diverge(db: Database) -> Host:
    """Fails over from a primary with log that its standby lacks. Returns it, still off."""
    primary, standby = db.ready()
    send(signal.SIGSTOP, int(db.ask("SELECT pid FROM pg_stat_replication")))
    db.ask("SET synchronous_commit = local; CREATE TABLE unsent (); DROP TABLE unsent")
    db.lose(primary)
    db.until_primary(standby)
    return primary


@repairs.row()
def session_defaults(db: Database) -> None:
    """Serializable transactions and short timeouts hinder neither a failover nor a rewind."""
    defaults = {"default_transaction_isolation": "serializable", "idle_session_timeout": "2s"}
    with db.altered(statement_timeout="2s", password_encryption="md5", **defaults):
        file = db.ready()[1].data / "postgresql.auto.conf"
        db.until("the standby to have them", lambda: "idle_" in file.read_text())
        db.bring(diverge(db))
        db.ready()


@repairs.row()
def rewind(db: Database) -> None:
    """A rewind keeps the node's configuration, and works despite a socket among the data."""
    primary, _ = db.ready()
    line = f"unix_socket_directories = '/run/postgresql, {db.layout.data}'"
    with primary.setting(line), primary.not_copied_anew():
        db.group("restart")
        db.bring(diverge(db))
        db.ready()
        find(line, primary.conf.read_text())
    # pg_rewind fails while its source has that socket.
    db.group("restart")


@repairs.row()
def changed_role(db: Database) -> None:
    """A copy is rewound although the role of the standbys has lost its password and its rights."""
    old = diverge(db)
    role = "qctl_replication"
    db.ask(f"DROP OWNED BY {role}; ALTER ROLE {role} PASSWORD 'rotated' VALID UNTIL '2001-01-01'")
    with old.not_copied_anew():
        db.bring()
        db.ready()


@repairs.row()
def deleted_log(db: Database) -> None:
    """An old primary whose log was deleted is copied anew, or asks for a refill."""
    for file in (old := diverge(db)).data.glob(f"pg_wal/{'?' * 24}"):
        file.unlink()
    db.bring()
    # Without its log it may seem to end before its last known position, like a snapshot.
    db.refill_if_asked(old)


@repairs.row()
def long_absence(db: Database) -> None:
    """A standby is copied anew if the primary no longer has the log that it lacks."""
    db.lose(db.ready()[1])
    db.ask("SELECT pg_logical_emit_message(true, 'fill', repeat('x', 40 << 20))")
    db.until("the archive", db.archive_segment().exists)
    db.ask("CHECKPOINT")
    db.bring()


@repairs.row()
def interrupted_copy(db: Database) -> None:
    """Nothing is lost if the primary loses its power while it is copied."""
    primary, standby = db.ready()
    db.group("refill", f"--on {standby.name} --yes")
    until("a copy to begin", (standby.data / ".qctl-new").exists, pause=0.001)
    db.lose(primary)
    db.bring()


@repairs.row()
def emptied_standby(db: Database) -> None:
    """A standby that returns without its directory is filled again."""
    db.lose(standby := db.ready()[1])
    shutil.rmtree(standby.data)
    db.bring()


@repairs.row()
def moved_directory(db: Database) -> None:
    """A standby whose directory is moved away while it runs is filled again."""
    _, standby = db.ready()
    standby.data.rename(standby.saved)
    db.until("a new copy", (standby.data / "PG_VERSION").exists)
    shutil.rmtree(standby.saved)


@repairs.row()
def reused_pid(db: Database) -> None:
    """A standby starts although another process has the number in postmaster.pid."""
    db.go_on_without(standby := db.ready()[1])
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user="postgres") as other:
        file = standby.data / "postmaster.pid"
        file.write_text(f"{other.pid}\n" + file.read_text().split("\n", 1)[1])
        db.bring()
        db.ready()


@repairs.row()
def promoted_by_hand(db: Database) -> None:
    """A standby that is promoted by hand becomes a standby again."""
    _, standby = db.ready()
    standby.sql("SELECT pg_promote()")
    standby.until_sql("SELECT status FROM pg_stat_wal_receiver", "streaming")
    db.fail_over()


@repairs.row()
def restarted_by_hand(db: Database) -> None:
    """A primary that is restarted by hand acknowledges nothing, and is replaced."""
    primary, _ = db.ready()
    db.group("hold")
    primary.by_hand("restart")
    primary.until_commits_wait()
    db.until("an unhealthy status", lambda: db.cluster.status().get("healthy") is False)
    db.group("unhold")
    db.fail_over()
