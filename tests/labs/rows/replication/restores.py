"""Backups and snapshots that replace a copy, with and without the operator's word."""

import time
from collections.abc import Callable

from matrix.checks import find, guarantee, say
from rows.replication.database import ARCHIVE, Database, adopted
from rows.replication.host import Host

restores = adopted("pg-restores", "pgbackrest")


def restore(db: Database, node: Host, excuse: Callable[[], None]) -> None:
    """Announces the data on this node, and fails over. The table `mistake` must be gone."""
    excuse()
    node.refuses(f"group restore db --on {node.name}", "would be overwritten")
    db.group("restore", f"--on {node.name} --yes")
    db.fail_over()
    db.answers("SELECT to_regclass('mistake') IS NULL", "t")


def ignore_restore(db: Database, node: Host, instead: Host) -> None:
    """No node may start the group until the operator has chosen a copy."""
    db.stop()
    with node.unchanged():
        find(f"group restore db --on {node.name}", db.try_group("start"))
        db.stop()
        db.group("start", f"--from {instead.name} --yes")
        db.until_said("was left unchanged", node)


def refuse_replaced_standby(db: Database, primary: Host, standby: Host, reason: str) -> None:
    """The group is stopped, and its primary is off."""
    db.try_group("start")
    db.until_refused(reason)
    db.bring()
    db.until_refused("was replaced while the group was stopped")
    ignore_restore(db, standby, primary)


@restores.row()
def point_in_time(db: Database) -> None:
    """A restore to a point in time reaches the standby, and survives a failover."""
    primary, _ = db.ready()
    primary.backup()
    db.until_writes()
    excuse, when = db.mark(), db.ask("SELECT clock_timestamp()")
    db.ask("CREATE TABLE mistake ()")
    db.until("the archive", db.archive_segment().exists)
    db.stop()
    primary.put_back()
    (primary.data / "recovery.signal").touch()
    with (primary.data / "postgresql.auto.conf").open("a") as file:
        file.write(f"restore_command = 'cp {ARCHIVE}/%f %p'\nrecovery_target_time = '{when}'\n")
    restore(db, primary, excuse)


@restores.row()
def base_backup(db: Database) -> None:
    """A base backup replaces a damaged primary, and survives a failover."""
    primary, _ = db.ready()
    excuse = db.mark()
    primary.backup()
    db.group("restart")
    db.ask("CREATE TABLE mistake ()")
    db.stop()
    (primary.data / "PG_VERSION").unlink()
    db.until_said("empty or incomplete", primary)
    primary.put_back()
    restore(db, primary, excuse)


@restores.row()
def pgbackrest(db: Database) -> None:
    """A restore by pgBackRest with too late a target spares the standby, and the next one works."""
    primary, standby = db.ready()
    (ARCHIVE / "pgbackrest.conf").write_text(
        f"[global]\nrepo1-path={ARCHIVE}/repository\nlock-path=/run/postgresql\n"
        "spool-path=/run/postgresql\nlog-level-file=off\nstart-fast=y\ncompress-type=none\n"
        f"[db]\npg1-path={db.layout.data}\npg1-port={db.layout.port}\n"
        "pg1-socket-path=/run/postgresql\n"
    )
    program = f"/usr/bin/pgbackrest --config={ARCHIVE}/pgbackrest.conf --stanza=db"
    primary.tool(f"{program} stanza-create")

    def put_in_place(target: str) -> None:
        db.stop()
        primary.tool(f"{program} --delta --type=time '--target={target}' restore")

    with db.altered(archive_command=f"{program} archive-push %p"):
        primary.tool(f"{program} backup")
        # pgBackRest compares the target with the end of the backup in whole seconds.
        time.sleep(2)
        excuse, when = db.mark(), db.ask("SELECT clock_timestamp()")
        db.ask("CREATE TABLE mistake ()")
        primary.tool(f"{program} check")
        put_in_place(db.ask("SELECT now() + interval '1 day'"))
        with standby.not_copied_anew():
            primary.refuses(f"group restore db --on {primary.name} --yes", "PostgreSQL exited")
        put_in_place(when)
        restore(db, primary, excuse)
        standby.tool(f"{program} check")


@restores.row()
def unannounced_backup(db: Database) -> None:
    """A backup that nobody has announced is neither started nor overwritten."""
    primary, standby = db.ready()
    primary.backup()
    db.until_writes()
    db.stop()
    primary.put_back()
    db.until_said("was replaced with a backup", primary)
    with primary.run_by_hand():
        primary.sql("SET synchronous_commit = off; SELECT pg_switch_wal(); CHECKPOINT")
    ignore_restore(db, primary, standby)
    db.refill(primary)


@restores.row()
def other_database(db: Database) -> None:
    """Another database in a standby's place is neither promoted nor overwritten."""
    primary, standby = db.ready()
    db.stop()
    db.lose(primary)
    standby.data.rename(standby.saved)
    standby.initdb()
    db.until_said("a different data set", standby)
    refuse_replaced_standby(db, primary, standby, "a different data set")
    primary.refuses(f"group refill db --on {standby.name} --yes", "will not be overwritten")
    standby.put_back()


@restores.row()
def old_standby(db: Database) -> None:
    """A standby that was rolled back after an orderly stop is not promoted."""
    primary, standby = db.ready()
    standby.snapshot()
    db.until_writes()
    db.stop()
    db.lose(primary)
    standby.put_back()
    refuse_replaced_standby(db, primary, standby, "earlier state")
    db.refill(standby)


@restores.row(how=["snapshot", "resetwal"])
def rolled_back_primary(db: Database, how: str) -> None:
    """A primary that has lost commits after a crash gives way to its standby."""
    primary, standby = db.ready()
    if how == "snapshot":
        primary.snapshot()
        db.until_writes()
    db.group("hold")
    primary.by_hand("-m immediate stop")
    primary.put_back() if how == "snapshot" else primary.tool(f"pg_resetwal -f {db.layout.data}")
    db.try_group("unhold")
    db.until_primary(standby)
    db.refill_if_asked(primary) if how == "snapshot" else db.refill(primary)
    guarantee(db.ready()[0] is standby, "a rolled-back primary has started")


@restores.row()
def snapshot_after_power_cut(db: Database) -> None:
    """If only a rolled-back copy returns, at most the commits since its snapshot are lost."""
    _, standby = db.ready()
    kept = set(db.acknowledged)
    standby.snapshot()
    db.until_writes()
    db.lose(*db.nodes)
    standby.put_back()
    count, later = db.writes(), db.acknowledged - kept
    db.bring(standby)
    db.until("an outcome", lambda: db.writes() > count or "earlier state" in db.status())
    # Nothing on that node or on the witness need show such a rollback.
    if is_unnoticed := db.writes() > count:
        say(f"the rollback has lost up to {len(later)} commits")
        db.acknowledged -= later
    db.bring()
    if not is_unnoticed:
        db.refill(standby)


@restores.row()
def foreign_timeline(db: Database) -> None:
    """Neither a trial restore's timeline nor a hanging restore_command affects a promotion."""
    primary, standby = db.ready()
    timeline, fork = db.copy_on(primary)["timeline"], db.ask("SELECT pg_current_wal_lsn()")
    before = (primary.data / f"pg_wal/{timeline:08X}.history").read_text() if timeline > 1 else ""
    trial = ARCHIVE / f"{timeline + 1:08X}.history"
    trial.write_text(f"{before}{timeline}\t{fork}\ttrial\n")
    trial.chmod(0o666)
    with db.setting(f"restore_command = 'cp {ARCHIVE}/%f %p || sleep 600'"):
        db.until_writes()
        db.lose(primary, standby)
        db.bring(standby)
        db.until_writes()
        db.check()
    db.bring()
