"""Standbys that have all the data but might not serve it, and databases that resist qctl."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from matrix.checks import expect, guarantee, stays, until
from rows.replication.database import Database, adopted
from rows.replication.host import PROGRAMS, Host

serving = adopted("pg-serving")


@contextmanager
def locale_on(node: Host) -> Iterator[None]:
    own = shutil.copytree(node.locales / "C.utf8", node.locales / "xx_XX.utf8")
    yield
    shutil.rmtree(own)


@contextmanager
def library_on(db: Database, *nodes: Host) -> Iterator[None]:
    """A function needs a library that only these nodes have."""
    for node in nodes:
        shutil.copy(f"{PROGRAMS}/../lib/autoinc.so", node.disk / "extra.so")
    db.ask("CREATE FUNCTION autoinc() RETURNS trigger LANGUAGE c AS '/mnt/extra'")
    yield
    db.ask("DROP FUNCTION autoinc")
    for node in nodes:
        (node.disk / "extra.so").unlink()


@contextmanager
def event_trigger(db: Database, event: str, body: str) -> Iterator[None]:
    db.ready()[0].execute(
        f"CREATE FUNCTION guard() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN {body}; END$$",
        f"CREATE EVENT TRIGGER guard ON {event} EXECUTE FUNCTION guard()",
    )
    yield
    db.ask("DROP EVENT TRIGGER guard; DROP FUNCTION guard")


def allow_connections(node: Host, value: bool) -> None:
    node.execute(f"ALTER DATABASE postgres ALLOW_CONNECTIONS {value}", database="template1")


@serving.row()
def logging_trigger(db: Database) -> None:
    """A trigger that logs DDL does not prevent a move."""
    with event_trigger(db, "ddl_command_end", "INSERT INTO numbers VALUES (-1)"):
        db.group("move", db.ready()[1].name)


@serving.row()
def forbidding_trigger(db: Database) -> None:
    """A trigger that always forbids DDL prevents neither a grant nor a failover."""
    function = "pg_ls_dir(text, boolean, boolean)"
    with event_trigger(db, "ddl_command_start", "RAISE 'no DDL'"):
        db.ask(
            "ALTER EVENT TRIGGER guard DISABLE;"
            f"REVOKE EXECUTE ON FUNCTION {function} FROM qctl_replication;"
            "ALTER EVENT TRIGGER guard ENABLE ALWAYS"
        )
        db.fail_over()
        right = f"has_function_privilege('qctl_replication', '{function}', 'EXECUTE')"
        db.ready()[0].until_sql(f"SELECT {right} AND evtenabled = 'A' FROM pg_event_trigger", "t")


@serving.row()
def login_warning(db: Database) -> None:
    """A warning at each login does not fail the primary's checks."""
    primary, _ = db.ready()
    row = "WHERE datname = 'postgres'"
    before = primary.sql(f"SELECT quote_nullable(datcollversion) FROM pg_database {row}")
    with db.checked_each_second():
        server = primary.postmaster()
        primary.execute(f"UPDATE pg_database SET datcollversion = '1' {row}")
        stays("the same server", lambda: primary.postmaster() == server, 4)
        primary.execute(f"UPDATE pg_database SET datcollversion = {before} {row}")


@serving.row()
def default_role(db: Database) -> None:
    """A default role without privileges does not prevent a move."""
    db.ask("GRANT ALL ON numbers TO barred; ALTER DATABASE postgres SET role = barred")
    db.group("move", db.ready()[1].name)
    db.ask("SET ROLE NONE; ALTER DATABASE postgres RESET role")


@serving.row()
def closed_database(db: Database) -> None:
    """The group restarts and moves while the database postgres refuses connections."""
    primary, standby = db.ready()
    allow_connections(primary, False)
    db.group("restart")
    db.until_fault("not currently accepting connections", primary)
    db.group("move", standby.name)
    allow_connections(standby, True)


@serving.row()
def dropped_database(db: Database) -> None:
    """The group fails over and gets a standby without the database postgres."""
    primary, standby = db.ready()
    allow_connections(primary, False)
    primary.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'postgres'",
        "CREATE DATABASE saved TEMPLATE postgres",
        "DROP DATABASE postgres WITH (FORCE)",
        database="template1",
    )
    db.until_fault("does not exist", standby)
    db.lose(primary)
    db.until_primary(standby)
    db.bring()
    db.until("a standby", lambda: db.copy_on(primary, standby).get("state") == "current")
    standby.execute("ALTER DATABASE saved RENAME TO postgres", database="template1")
    db.ready()
    # This fails while any other session is in template1.
    standby.execute("CREATE DATABASE other", "DROP DATABASE other")


@serving.row()
def subscription(db: Database) -> None:
    """A subscription that does not wait for the standby is reported with its cure."""
    primary, _ = db.ready()
    source = "CONNECTION 'host=/run/postgresql port=1' PUBLICATION rows WITH (connect = off)"
    primary.execute(f"CREATE SUBSCRIPTION feed {source}")
    alter = "ALTER SUBSCRIPTION feed"
    for change in "ENABLE", "SET (synchronous_commit = local)":
        primary.execute(f"{alter} {change}")
        db.until_fault(cure := f"{alter} SET (synchronous_commit = on)", primary)
        primary.execute(cure)
        db.ready()
    primary.execute(f"{alter} DISABLE", f"{alter} SET (slot_name = NONE)", "DROP SUBSCRIPTION feed")


@serving.row()
def missing_locale(db: Database) -> None:
    """A standby without a database's locale is reported, but promoted as the only current copy."""
    primary, standby = db.ready()
    with locale_on(primary):
        options = "TEMPLATE template0 ENCODING utf8 LOCALE 'xx_XX.utf8'"
        primary.execute(f'CREATE DATABASE "a=b c" {options}')
        db.until_fault("cannot serve the database a=b c: database locale", standby)
        db.survive(primary)
        db.until_fault("cannot serve the database a=b c", standby)
        db.ask('DROP DATABASE "a=b c"')


@serving.row()
def missing_collation(db: Database) -> None:
    """A column's collation is reported if a node lacks it, or has another version of it."""
    primary, standby = db.ready()
    with locale_on(primary):
        primary.execute("CREATE DATABASE shop TEMPLATE template0 ENCODING utf8")
        primary.execute("CREATE COLLATION xx (locale = 'xx_XX.utf8')", database="shop")
        primary.execute("CREATE TABLE names (name text COLLATE xx)", database="shop")
        db.until_fault("xx_XX.utf8", standby)
        expect(not db.copy_on(primary).get("faults"), "the primary has a fault")
        primary.execute("UPDATE pg_collation SET collversion = '1'", database="shop")
        db.until_fault("another version of its collation xx", primary)
        db.ask("DROP DATABASE shop")


@serving.row()
def unchecked_standby(db: Database) -> None:
    """A standby that returns without a new library is never called healthy."""
    primary, standby = db.ready()

    def is_checked() -> bool:
        guarantee(not primary.status().get("healthy"), "healthy before the standby's first check")
        return "/mnt/extra" in db.status(primary)

    db.lose(standby)
    with library_on(db, primary):
        db.until_writes()
        db.bring()
        until("the standby's first check", is_checked, pause=0.05)


@serving.row()
def other_port(db: Database) -> None:
    """A standby on another port is reported."""
    _, standby = db.ready()
    with standby.setting("port = 5439"):
        db.group("restart")
        db.until_fault("listens on port 5439", standby)
    db.group("restart")


@serving.row()
def tablespace(db: Database) -> None:
    """A tablespace is reported, also when its volume is missing, and prevents a refill."""
    primary, standby = db.ready()
    for node in db.nodes:
        node.tool("mkdir -p /mnt/space /mnt/nothing")
    primary.execute("CREATE TABLESPACE space LOCATION '/mnt/space'")
    db.until_said("tablespaces", primary)
    db.until_fault("with tablespaces", standby)
    primary.says(f"group refill db --on {standby.name} --yes", "was left unchanged")
    with standby.mounted("/mnt/nothing", "/mnt/space"):
        db.until_fault("/mnt/space is missing", standby)
    primary.execute("DROP TABLESPACE space", "CHECKPOINT")


@serving.row()
def mounted_log(db: Database) -> None:
    """A mounted pg_wal is reported, and its copy is not deleted for a refill."""
    primary, standby = db.ready()
    with standby.mounted(log := f"{db.layout.data}/pg_wal", log), standby.not_copied_anew():
        db.until_fault("with a mount point", standby)
        primary.says(f"group refill db --on {standby.name} --yes", "is a mount point")


@serving.row()
def held_standby(db: Database) -> None:
    """A standby that is stopped during a hold stays down."""
    _, standby = db.ready()
    db.group("hold")
    standby.by_hand("stop")
    db.until_said("not started during a hold", standby)
    db.until_writes()
    expect(not (standby.data / "postmaster.pid").exists(), "the standby runs")
    db.group("unhold")


@serving.row()
def strict_standby(db: Database) -> None:
    """The last standby of a strict group stays current while it is off, and takes over later."""
    primary, standby = db.ready()
    db.group("set", "strict=yes")
    db.lose(standby)
    db.until_said("the group is strict", primary)
    primary.until_sql("SELECT count(*) FROM pg_stat_replication", "0")
    db.lose(primary)
    db.bring(standby)
    db.until_primary(standby)
    db.bring()
    db.ready()
    db.group("set", "strict=")


@serving.row()
def readers(db: Database) -> None:
    """The address for readers leaves a standby whose replay is paused, or that is promoted."""
    primary, *standbys = db.ready()

    def until_on(nodes: set[Host]) -> Host:
        return until("the address", lambda: {db.cluster.node_of("readers")} & nodes).pop()

    primary.qctl("group create readers --standby-of db --address 10.0.0.53/24")
    (paused := until_on({*standbys})).sql("SELECT pg_wal_replay_pause()")
    until_on({*standbys} - {paused} or {primary})
    paused.sql("SELECT pg_wal_replay_resume()")
    db.group("move", (promoted := until_on({*standbys})).name)
    until_on({*db.nodes} - {promoted})
    primary.qctl("group delete readers --yes")
