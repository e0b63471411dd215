"""A replicated PostgreSQL with two clients, and the setups that have one."""

import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from matrix.checks import Failed, expect, find, guarantee, until
from matrix.cluster import build
from matrix.judge import no_lost_write
from matrix.lab import WORK
from matrix.postgresql import NUMBERS_TABLE, Connection, DatabaseClient
from matrix.rows import Setup
from rows.replication.group import Replicated
from rows.replication.host import LAYOUTS, Host

ADDRESS = "10.0.0.52"
ARCHIVE = WORK / "archive"
CLIENT = "10.0.0.100/32"
SOCKETS = "unix_socket_directories = '/run/postgresql'"
# A configuration that qctl has to respect: it is spread over files, and admits only one user.
FILES = {
    "more.conf": f"""
        shared_buffers = 8MB
        max_connections = 30
        wal_level = logical
        wal_keep_size = 32MB
        max_wal_size = 16MB
        archive_mode = on
        archive_command = 'test ! -e {ARCHIVE}/away || sleep 600; cp %p {ARCHIVE}/%f'
        log_checkpoints = off
        # Clients reach a server that was started by hand, and a promotion needs no restart.
        listen_addresses = '*'
    """,
    "strict.conf": f"local all,replication postgres peer\nhost all @admitted {CLIENT} trust\n",
    "admitted": "postgres\n",
    "pg_hba.conf": f"local all,replication postgres peer\nhost all all {CLIENT} trust\n",
    "pg_ident.conf": "",
}


class Database(Replicated[Host]):
    def __init__(self, layout: str, copies: int = 2) -> None:
        """Forms a cluster without a group. Two nodes have a witness."""
        self.layout = LAYOUTS[layout]
        quorum = "witness" if copies == 2 else "hosted"
        super().__init__(build(Host, quorum, prepare=lambda host: host.equip(self.layout)))
        self.acknowledged: set[int] = set()
        self.cluster.form()

    def create(self, options: str = "") -> str:
        """Returns what `group create` prints, whatever its exit code."""
        resources = f"--postgresql {self.layout.data} user=postgres --address {ADDRESS}/24"
        return self.try_group("create", f"{resources} {options}")

    def start_clients(self) -> None:
        self.group("set", "moves_max=60")
        self.ask(NUMBERS_TABLE)
        for _ in range(2):
            # A client that gave up a waiting commit would leave its connection behind.
            DatabaseClient(ADDRESS, self.acknowledged, self.layout.port, 0.04, 60, row_bytes=0)

    def connect(self, user: str = "postgres") -> Connection:
        return Connection(ADDRESS, 60, self.layout.port, user)

    def ask(self, sql: str) -> str:
        """Asks at the group's address until it answers, and returns the rows as lines."""

        def answer() -> list[str]:
            try:
                with closing(self.connect()) as connection:
                    return ["\n".join(connection.ask(sql))]
            except OSError as error:
                raise Failed(error) from error

        return until(sql, answer)[0]

    def answers(self, sql: str, value: str) -> None:
        expect((found := self.ask(sql)) == value, f"{sql} returns {found!r}, and not {value!r}")

    def writes(self) -> int:
        return len(self.acknowledged)

    def check(self) -> None:
        acknowledged = set(self.acknowledged)
        stored = self.ask("SELECT string_agg(n::text, ' ') FROM numbers")
        lost = no_lost_write(acknowledged, set(map(int, stored.split())))
        guarantee(not lost, str(lost))

    def mark(self) -> Callable[[], None]:
        kept = set(self.acknowledged)
        return lambda: self.acknowledged.intersection_update(kept)

    def ready(self) -> list[Host]:
        """Like `well`, but also waits until no earlier failure counts against a standby."""
        primary, *standbys = self.well()

        def is_forgiven() -> bool:
            failed = re.findall(r"\d (\w+)", primary.output("config get groups/db/failures"))
            return not any(node.name in failed for node in standbys)

        self.until("earlier failures of the standbys to be forgotten", is_forgiven)
        return [primary, *standbys]

    def fail_over(self) -> None:
        self.survive(self.ready()[0])

    def stop(self) -> None:
        self.group("stop")
        for node in self.cluster.running():
            node.until_stopped()

    def delete(self) -> None:
        self.group("delete", "--yes")
        for node in self.nodes:
            node.until_forgotten("db")

    def copy_anew(self, node: Host) -> None:
        self.group("refill", f"--on {node.name} --yes")
        self.until("a new copy", lambda: self.copy_on(node).get("state") != "current")
        self.ready()

    def refill_if_asked(self, node: Host) -> None:
        """For a copy whose rollback need not show, so that it may follow by itself."""

        def state() -> str | None:
            if "group refill" in str(copy := self.copy_on(node)):
                return "waits"
            return "follows" if copy.get("state") == "current" and "lag_bytes" in copy else None

        if until(f"the copy on {node.name} to follow or to wait", state) == "waits":
            self.refill(node)

    def until_fault(self, text: str, node: Host) -> None:
        self.until("a fault", lambda: find(re.escape(text), str(self.copy_on(node).get("faults"))))
        expect(self.cluster.status()["healthy"] is False, f"healthy despite: {text}")

    def archive_segment(self) -> Path:
        """Ends the log's segment, and returns where the archive will have it."""
        return ARCHIVE / self.ask("SELECT pg_walfile_name(pg_switch_wal())")

    @contextmanager
    def setting(self, line: str) -> Iterator[None]:
        with ExitStack() as stack:
            for node in self.nodes:
                stack.enter_context(node.setting(line))
            yield

    @contextmanager
    def altered(self, **settings: str) -> Iterator[None]:
        for name, value in settings.items():
            self.ask(f"ALTER SYSTEM SET {name} = '{value}'")
        self.ask("SELECT pg_reload_conf()")
        yield
        for name in settings:
            self.ask(f"ALTER SYSTEM RESET {name}")
        self.ask("SELECT pg_reload_conf()")

    @contextmanager
    def checked_each_second(self) -> Iterator[None]:
        self.cluster.qctl("resource set db.postgresql is_alive_s=1")
        yield
        self.cluster.qctl("resource set db.postgresql is_alive_s=")


def adopt(layout: str, copies: int) -> Database:
    """Makes the group from a database that has a history of its own."""
    db = Database(layout, copies)
    first, (data, config, port, _) = db.nodes[0], db.layout
    ARCHIVE.mkdir()
    shutil.chown(ARCHIVE, "postgres")
    for node in db.nodes:
        node.tool(f"mkdir -p {Path(data).parent}")
    first.initdb("--wal-segsize=1")
    (first.data / "lost+found").mkdir(0o700)
    single = first.as_postgres(f"postgres --single -D {data} --wal_level=minimal")
    first.sh(f"{single} --max_wal_senders=0 postgres", "CREATE UNLOGGED TABLE old AS SELECT 1\n")
    first.sh(f"cd {data}; echo \"recovery_target_time = '2099-01-01'\" >>postgresql.auto.conf")
    main = f"port = {port}\n{SOCKETS}\nhba_file = '{config}/strict.conf'\ninclude 'more.conf'\n"
    for name, text in (FILES | {"postgresql.conf": main}).items():
        (first.data / name).unlink(missing_ok=True)
        for node in db.nodes if config != data else [first]:
            node.write(f"{config}/{name}", text)
            shutil.chown(node.config / name, "postgres")
    find("is online", db.create())
    db.start_clients()
    db.answers("TABLE old", "1")
    db.ask("DROP TABLE old; CREATE ROLE barred LOGIN")
    db.ask("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
    return db


def adopted(name: str, *packages: str, layout: str = "debian", copies: int = 2) -> Setup[Database]:
    """Returns a setup that checks the health and every acknowledged commit after each row."""
    needs = "postgresql", *packages
    return Setup(name, lambda: adopt(layout, copies), {}, needs, lambda: None, False, Database.well)
