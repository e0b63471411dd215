"""New groups and added nodes, for which no record says which copy is the newest."""

import shutil
from collections.abc import Callable

from matrix.checks import expect, find, guarantee
from matrix.lab import WORK
from rows.replication.database import SOCKETS, Database, adopted
from rows.replication.host import PROGRAMS, Host

unrecorded = adopted("pg-unrecorded")
SAVES: dict[str, Callable[[Host], None]] = {"backup": Host.backup, "snapshot": Host.snapshot}


def move_to_b(db: Database) -> None:
    if db.ready()[0].name != "b":
        db.group("move", "b")
        db.ready()


def delete(db: Database) -> list[Host]:
    """Deletes the group while b is its primary, because a new group tries a first."""
    move_to_b(db)
    db.ask("SET client_min_messages = error; DROP TABLE IF EXISTS on_a, on_b")
    db.delete()
    return db.nodes


def create(db: Database, options: str = "") -> str:
    expect("Nothing was written" not in (said := db.create(options)), said)
    db.try_group("set", "moves_max=60")
    return said


def create_from(db: Database, chosen: Host, other: Host) -> None:
    """Creates the group, which must change no copy until the operator chooses one."""
    with chosen.unchanged(), other.unchanged():
        find("--from NODE --yes", create(db))
        find("add --yes", db.try_group("start", f"--from {chosen.name}"))
    db.group("start", f"--from {chosen.name} --yes")
    db.refill(other)


def write_by_hand(*nodes: Host) -> None:
    for node in nodes:
        with node.run_by_hand():
            node.sql("SELECT pg_promote() WHERE pg_is_in_recovery()")
            node.execute(f"CREATE TABLE on_{node.name} ()")


def expect_writes_of(db: Database, writer: Host) -> None:
    for node in db.ready():
        found = node.sql("SELECT tablename FROM pg_tables WHERE tablename IN ('on_a', 'on_b')")
        guarantee(found == f"on_{writer.name}", f"{node.name} has the tables {found!r}")


def add_newer_b(db: Database, b: Host) -> None:
    write_by_hand(b)
    create(db, "--only a")
    db.until_writes()
    db.group("set", "only=")
    db.until_said("may have writes that a lacks", b)


@unrecorded.row()
def created_again(db: Database) -> None:
    """A group that is created again starts on the newest copy."""
    _, b = delete(db)
    create(db)
    expect(db.ready()[0] is b, "the group has started on the former standby")


@unrecorded.row()
def applied_again(db: Database) -> None:
    """An export that is applied again starts on the newest copy."""
    db.ready()
    a, b = db.nodes
    a.qctl(f"config export >{WORK}/export.toml")
    db.group("set", "only=b")
    db.until_primary(b)
    a.until_stopped()
    db.until_writes()
    db.group("delete", "--yes")
    a.qctl(f"config apply {WORK}/export.toml --yes")


@unrecorded.row()
def adopted_pair(db: Database) -> None:
    """Of a pair that qctl has never started, the primary starts and not its lagging standby."""
    a, b = delete(db)
    for node in a, b:
        (node.data / "qctl_starts").unlink()
        node.tool(f"touch {db.layout.data}/backup_label.old")
    a.by_hand("start")
    a.by_hand("stop")
    write_by_hand(b)
    create(db)
    expect_writes_of(db, b)


@unrecorded.row(save=SAVES)
def longer_log(db: Database, save: str) -> None:
    """An earlier state does not overwrite the standby, even if its log has grown longer."""
    move_to_b(db)
    SAVES[save](db.nodes[1])
    db.until_writes()
    end = db.ask("SELECT pg_current_wal_lsn() + (4 << 20)")
    a, b = delete(db)
    b.put_back()
    write = "pg_logical_emit_message(false, 'fill', repeat('x', 4 << 20))"
    with b.run_by_hand():
        b.until_sql(f"SELECT {write} > '{end}'", "t")
    create_from(db, a, b)


@unrecorded.row(timelines=[2, 1])
def diverged(db: Database, timelines: int) -> None:
    """Copies that both have writes of their own wait for the operator's choice."""
    a, b = delete(db)
    if timelines == 1:
        (a.data / "standby.signal").unlink()
    write_by_hand(a, b)
    create_from(db, b, a)
    expect_writes_of(db, b)


@unrecorded.row()
def added_and_chosen(db: Database) -> None:
    """A node that is added with newer data keeps it, and the operator can choose it."""
    a, b = delete(db)
    excuse = db.mark()
    add_newer_b(db, b)
    db.stop()
    excuse()
    db.group("start", "--from b --yes")
    db.refill_if_asked(a)
    expect_writes_of(db, b)


@unrecorded.row()
def added_and_refilled(db: Database) -> None:
    """A node that is added with other data is overwritten only by a refill."""
    a, b = delete(db)
    write_by_hand(a)
    add_newer_b(db, b)
    db.group("refill", "--on b --yes")
    expect_writes_of(db, a)


@unrecorded.row()
def added_and_older(db: Database) -> None:
    """A node that is added with older data follows by itself."""
    _, b = delete(db)
    write_by_hand(b)
    create(db, "--only b")
    db.group("set", "only=")
    expect_writes_of(db, b)


@unrecorded.row()
def second_database(db: Database) -> None:
    """A second database is refused only for a directory or a port that is in use."""
    primary, _ = db.ready()
    line = f"group create other --only {primary.name} --postgresql {db.layout.data}"
    primary.refuses(f"{line} programs={PROGRAMS}", "server of another group")
    primary.tool(f"initdb --no-sync -D {db.layout.data}2")
    for port, answer in (db.layout.port, "is in use"), (5440, "is online"):
        primary.write(f"{db.layout.data}2/postgresql.conf", f"port = {port}\n{SOCKETS}\n")
        primary.says(f"{line}2 programs={PROGRAMS}", answer)
    primary.qctl("group delete other --yes")
    primary.until_forgotten("other")
    shutil.rmtree(f"{primary.data}2")
