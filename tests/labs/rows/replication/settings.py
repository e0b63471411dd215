"""An administrator's changes to PostgreSQL's configuration, sound and mistaken."""

import shutil
from contextlib import suppress
from pathlib import Path

from matrix.checks import Failed, expect, find
from matrix.lab import WORK
from rows.replication.database import ADDRESS, Database, adopted
from rows.replication.host import PROGRAMS

settings = adopted("pg-settings")


@settings.row()
def own_configuration(db: Database) -> None:
    """The administrator's settings stay over a refill and a move, and unsafe ones are reported."""
    primary, standby = db.ready()
    with suppress(OSError):
        db.connect("barred")
        raise Failed("the hba_file is not in force")
    db.ask("ALTER SYSTEM SET work_mem = '77MB'")
    standby.until_sql("SHOW work_mem", "77MB")
    with standby.setting("log_temp_files = 5"):
        db.until_said(": log_temp_files", standby)
        db.copy_anew(standby)
        find("log_temp_files = 5", standby.conf.read_text())
    primary.refuses(f"group refill db --on {primary.name} --yes", "has the primary")
    db.group("move", standby.name)
    db.answers("SHOW work_mem", "77MB")
    with standby.setting("synchronous_commit = off"):
        db.until_said("a failover loses commits", standby)
    with primary.setting("fsync = off"):
        db.until_said("a power failure can lose commits", primary)
        expect(db.cluster.status().get("healthy") is False, "fsync = off is healthy")


@settings.row()
def lower_limit_on_standby(db: Database) -> None:
    """A standby with a lower max_connections than its primary comes back without a new copy."""
    primary, standby = db.ready()
    with primary.setting("max_connections = 70"), standby.not_copied_anew():
        db.go_on_without(standby)
        db.group("restart")
        db.bring()
        db.ready()
    # The standby can give up the higher limit only after its primary has.
    for _restart in range(2):
        db.group("restart")
        db.ready()
    standby.until_sql("SHOW max_connections", db.ask("SHOW max_connections"))


@settings.row()
def limits(db: Database) -> None:
    """A failover works after max_connections was lowered or raised on the primary alone."""
    for values in {"25", "26"}, {"60", "61"}:
        primary, _ = db.ready()
        # A promoted standby can still have the limit of an earlier primary.
        value = min(values - {db.ask("SHOW max_connections")})
        with primary.setting(f"max_connections = {value}"):
            primary.sql("SELECT pg_reload_conf()")
            db.until_said("needs a restart to apply max_connections", primary)
            db.group("restart")
            db.answers("SHOW max_connections", value)
            db.fail_over()
    db.ready()
    db.group("restart")


@settings.row()
def typo(db: Database) -> None:
    """A typo hangs no commit, and the primary that cannot restart because of it fails over."""
    primary, standby = db.ready()
    with primary.setting("work_mem = 64 MB"):
        db.until_said("has an error", primary)
        db.survive(standby)
        db.until("a standby", lambda: db.copy_on(standby, primary).get("state") == "current")
        primary.crash()
        db.until_primary(standby)


@settings.row()
def misspelt_library(db: Database) -> None:
    """ALTER SYSTEM on the new primary repairs a copy that cannot start."""
    primary, standby = db.ready()
    with db.altered(shared_preload_libraries="misspelt"):
        db.try_group("restart")
        db.until_primary(standby)
        db.until_said("PostgreSQL exited", primary)


@settings.row()
def hasty_change(db: Database) -> None:
    """ALTER SYSTEM just before a move or a restart reaches both nodes."""
    db.ready()
    with db.altered(work_mem="55MB"):
        db.group("move")
        db.answers("SHOW work_mem", "55MB")
    db.ready()
    with db.altered(max_prepared_transactions="3", shared_buffers="9MB"):
        db.group("restart")
        db.ready()[1].until_sql("SHOW shared_buffers", "9MB")
        db.ask("BEGIN; CREATE TABLE prepared (); PREPARE TRANSACTION 'one'")
        db.group("move")
        db.ask("COMMIT PREPARED 'one'")
        db.ask("DROP TABLE prepared")
    db.group("restart")
    db.until("no pending restart", lambda: "needs a restart" not in db.status(db.well()[0]))


@settings.row()
def no_waiting(db: Database) -> None:
    """After ALTER SYSTEM has turned it off, the group is healthy only when commits wait again."""
    primary, _ = db.ready()
    db.ask("ALTER SYSTEM SET synchronous_standby_names = ''")
    db.ask("ALTER SYSTEM SET synchronous_commit = off")
    db.ask("SELECT pg_reload_conf()")
    db.until_said("a failover loses commits", primary)
    primary.until_sql("SELECT sync_state FROM pg_stat_replication", "sync")
    db.ask("ALTER SYSTEM RESET synchronous_commit")
    db.ready()
    db.answers("SHOW synchronous_commit", "on")
    db.ask("ALTER SYSTEM RESET ALL")
    db.ask("SELECT pg_reload_conf()")
    db.fail_over()


@settings.row()
def secret_password(db: Database) -> None:
    """The password of the standbys stays out of pg_stat_statements."""
    with db.altered(shared_preload_libraries="pg_stat_statements"):
        db.group("restart")
        db.ask("CREATE EXTENSION pg_stat_statements")
        db.answers("SELECT count(*) FROM pg_stat_statements WHERE query ~ 'PASSWORD'", "0")
        db.ask("DROP EXTENSION pg_stat_statements")


@settings.row()
def listed_addresses(db: Database) -> None:
    """A promoted standby listens on the group's address if listen_addresses names it."""
    own = ", ".join(node.address for node in db.ready())
    with db.setting(f"listen_addresses = '{own}, {ADDRESS}'"):
        db.group("restart")
        db.fail_over()
        db.ready()
    db.group("restart")


@settings.row()
def replaced_program(db: Database) -> None:
    """A primary whose program was replaced asks for a restart."""
    db.ready()
    own = WORK / "programs"
    for path in db.ask("SELECT setting FROM pg_config WHERE name ~ '^(PKGLIB|SHARE)DIR'").split():
        (link := Path(f"{own}{path}")).parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(path)
    programs = Path(shutil.copytree(PROGRAMS, f"{own}{PROGRAMS}"))
    db.cluster.qctl(f"resource set db.postgresql programs={programs}")
    db.group("restart")
    primary, _ = db.ready()
    Path(shutil.copy(programs / "postgres", programs / "new")).replace(programs / "postgres")
    db.until_said("from before an upgrade", primary)
    db.cluster.qctl(f"resource set db.postgresql programs={PROGRAMS}")
    db.group("restart")
    db.ready()
    shutil.rmtree(own)
