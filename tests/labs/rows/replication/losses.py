"""PostgreSQL with its default settings: how a group begins and ends, and losses of power."""

import shutil

from matrix.checks import find
from matrix.lab import lab
from matrix.rows import setup
from rows.replication import faults
from rows.replication.database import ADDRESS, CLIENT, Database


def admit_clients(db: Database) -> None:
    # A standby takes the primary's configuration only when it is filled.
    db.cluster.until_healthy()
    for node in db.nodes:
        node.sh(f"echo host all postgres {CLIENT} trust >>{db.layout.config}/pg_hba.conf")
        node.execute("SELECT pg_reload_conf()")
    db.start_clients()


@setup(packages=["postgresql"])
def pg_none() -> Database:
    return Database("defaults")


@pg_none.row(alone=True)
def first_group(db: Database) -> None:
    """A group starts where its one database is, replicates it encrypted, and stops every server."""
    a, b = db.nodes
    for node in db.nodes:
        node.initdb()
    find("different data", db.create())
    shutil.rmtree(a.data)
    b.sh("mv /mnt/main/pg_wal /mnt/log; ln -s /mnt/log /mnt/main/pg_wal")
    find("is a link", db.create())
    b.sh("rm /mnt/main/pg_wal; mv /mnt/log /mnt/main/pg_wal")
    find("online on b", db.create())
    find("unchanged", db.create())
    admit_clients(db)
    db.well()
    db.answers("SELECT ssl FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)", "t")
    a.sh(f"grep -rq --include=source channel_binding=require {a.files}/run/copies")
    db.answers("SHOW listen_addresses", f"localhost, {b.address}, {ADDRESS}")
    db.group("delete", "--yes")
    for node in db.nodes:
        node.until_stopped()


@setup(packages=["postgresql"], after=Database.well, copies=[2, 3])
def pg_new(copies: int) -> Database:
    db = Database("defaults", copies)
    find("is online", db.create())
    admit_clients(db)
    return db


COMMON = faults.lost_standby, faults.lost_primary, faults.power_cut
FAULTS = {2: [*COMMON, faults.stale_copy, faults.move], 3: [*COMMON, faults.cut_off]}
for copies, chosen in FAULTS.items():
    for fault in chosen:
        pg_new.row(copies=[copies])(fault)


@pg_new.row(copies=[2])
def accepted_loss(db: Database) -> None:
    """An operator can continue from a stale copy, and a move does not bring the lost rows back."""
    faults.accepted_loss(db, lambda: db.ask("CREATE TABLE given_up ()"))
    faults.move(db)
    db.answers("SELECT to_regclass('given_up') IS NULL", "t")


@pg_new.row(long=True)
def many_losses(db: Database) -> None:
    """No acknowledged commit is lost in a long series of losses."""
    more = [faults.accepted_loss] if len(db.nodes) == 2 else []
    faults.in_turn(db, [*FAULTS[len(db.nodes)], *more], lab.rounds(7, 28))
