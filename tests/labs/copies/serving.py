"""Rounds of standby-lab in which a standby has all the data, but might not be able to serve it."""

import contextlib
import json
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from admin import Modes, Round, Status
from unrecorded import Unrecorded

LOCALES = Path("/usr/lib/locale")
LIST_FILES = "pg_ls_dir(text, boolean, boolean)"


class Serving(Unrecorded):
    def execute(self, node: str, sql: str, database: str = "postgres") -> None:
        self.tool(node, "psql", "-d", database, "-c", sql)

    def until_fault(self, node: str, text: str) -> None:
        def has_fault() -> bool:
            return text in json.dumps(self.copy_on(node).get("faults"))

        self.lab.until(f"{node} to have the fault {text}", has_fault)
        self.lab.expect(self.lab.status()["healthy"] is False, f"healthy despite: {text}")

    @contextlib.contextmanager
    def locale_on(self, node: str) -> Iterator[None]:
        """Only this node has the locale xx_XX meanwhile; see `add_locale`."""
        own = self.lab.outside(node, "/mnt/locale")
        shutil.copytree(LOCALES / "C.utf8", own)
        yield
        shutil.rmtree(own)

    @contextlib.contextmanager
    def library_on(self, *nodes: str) -> Iterator[None]:
        """A function needs a library that only these nodes have."""
        folder = self.lab.ask("SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'")[0]
        for node in nodes:
            shutil.copy(f"{folder}/autoinc.so", self.lab.outside(node, "/mnt/extra.so"))
        self.lab.ask("CREATE FUNCTION autoinc() RETURNS trigger LANGUAGE c AS '/mnt/extra'")
        yield
        self.lab.ask("DROP FUNCTION autoinc")
        for node in nodes:
            Path(self.lab.outside(node, "/mnt/extra.so")).unlink()

    @contextlib.contextmanager
    def mounted(self, node: str, source: str, target: str) -> Iterator[None]:
        """The node's service and its standby see this bind mount meanwhile."""
        enter = ["nsenter", "--mount", "--target", str(self.postmaster(node))]
        subprocess.run([*enter, "mount", "--bind", source, target], check=True)
        yield
        subprocess.run([*enter, "umount", "--lazy", target], check=True)

    def missing_locale(self, _: Status) -> str:
        primary, standby = self.well()
        with self.locale_on(primary):
            options = "TEMPLATE template0 ENCODING utf8 LOCALE 'xx_XX.utf8'"
            self.execute(primary, f'CREATE DATABASE "a=b c" {options}')
            self.until_fault(standby, "cannot serve the database a=b c: database locale")
            self.lab.lose(primary)
            self.lab.until_writes()
            self.lab.bring(primary)
            self.until_fault(standby, "cannot serve the database a=b c")
            self.lab.ask('DROP DATABASE "a=b c"')
        return "a standby without a locale was reported, and promoted as the only current copy"

    def missing_collation(self, _: Status) -> str:
        primary, standby = self.well()
        with self.locale_on(primary):
            self.execute(primary, "CREATE DATABASE shop TEMPLATE template0 ENCODING utf8")
            self.execute(primary, "CREATE COLLATION xx (locale = 'xx_XX.utf8')", "shop")
            self.execute(primary, "CREATE TABLE names (name text COLLATE xx)", "shop")
            self.until_fault(standby, "xx_XX.utf8")
            self.lab.expect(not self.copy_on(primary).get("faults"), "the primary has a fault")
            self.execute(primary, "UPDATE pg_collation SET collversion = '1'", "shop")
            self.until_fault(primary, "another version of its collation xx")
            self.lab.ask("DROP DATABASE shop")
        return "a column's missing collation was reported, and so was another version of it"

    def missing_extension(self, _: Status) -> str:
        primary, standby = self.well()
        with self.library_on(primary):
            self.until_fault(standby, "/mnt/extra")
        return "a standby without a function's library was reported"

    def unchecked_standby(self, _: Status) -> str:
        primary, standby = self.well()

        def is_checked() -> bool:
            status = self.lab.status(primary)
            self.lab.expect(not status.get("healthy"), "healthy before the standby's first check")
            return "/mnt/extra" in json.dumps(status)

        self.lab.lose(standby)
        with self.library_on(primary):
            self.lab.until_writes()
            self.lab.bring(standby)
            self.lab.until("the first check", is_checked, 0.05)
        return "a standby that returned without a new library was never called healthy"

    def other_port(self, _: Status) -> str:
        _primary, standby = self.well()
        with self.setting("port = 5439", standby):
            self.group("restart")
            self.until_fault(standby, "listens on port 5439")
        self.group("restart")
        return "a standby on another port was reported"

    def unmounted_tablespace(self, _: Status) -> str:
        primary, standby = self.well()
        for node in self.lab.nodes:
            self.lab.as_postgres(node, "mkdir", "-p", "/mnt/space", "/mnt/nothing")
        self.execute(primary, "CREATE TABLESPACE space LOCATION '/mnt/space'")
        self.until_fault(standby, "with tablespaces")
        said = self.group("refill", "--on", standby, "--yes", check=False)
        self.lab.expect("was left unchanged" in said, said)
        with self.mounted(standby, "/mnt/nothing", "/mnt/space"):
            self.until_fault(standby, "/mnt/space is missing")
        self.lab.ask("DROP TABLESPACE space")
        self.lab.ask("CHECKPOINT")
        return "a tablespace was not refilled, and was reported when its volume was missing"

    def mounted_log(self, _: Status) -> str:
        _primary, standby = self.well()
        log = f"{self.lab.data}/pg_wal"
        with self.mounted(standby, log, log), self.same_copy(standby):
            self.until_fault(standby, "with a mount point")
            said = self.group("refill", "--on", standby, "--yes", check=False)
            self.lab.expect("is a mount point" in said, said)
        return "a mounted pg_wal was reported, and its copy was not deleted for a refill"

    def subscription(self, _: Status) -> str:
        primary, _standby = self.well()
        source = "CONNECTION 'host=/run/postgresql port=1' PUBLICATION rows WITH (connect = off)"
        self.execute(primary, f"CREATE SUBSCRIPTION feed {source}")
        cure = "ALTER SUBSCRIPTION feed SET (synchronous_commit = on)"
        for change in "ENABLE", "SET (synchronous_commit = local)":
            self.execute(primary, f"ALTER SUBSCRIPTION feed {change}")
            self.until_fault(primary, cure)
            self.execute(primary, cure)
            self.well()
        for change in "DISABLE", "SET (slot_name = NONE)":
            self.execute(primary, f"ALTER SUBSCRIPTION feed {change}")
        self.execute(primary, "DROP SUBSCRIPTION feed")
        return "a subscription that did not wait for the standby was reported with its cure"

    @contextlib.contextmanager
    def event_trigger(self, event: str, body: str) -> Iterator[None]:
        self.execute(
            self.well()[0],
            "CREATE FUNCTION guard() RETURNS event_trigger LANGUAGE plpgsql "
            f"AS $$BEGIN {body}; END$$;"
            f"CREATE EVENT TRIGGER guard ON {event} EXECUTE FUNCTION guard()",
        )
        yield
        self.lab.ask("DROP EVENT TRIGGER guard; DROP FUNCTION guard")

    def logging_trigger(self, _: Status) -> str:
        with self.event_trigger("ddl_command_end", "INSERT INTO numbers VALUES (-1)"):
            self.group("move", self.well()[1])
        return "a trigger that logs DDL did not prevent a move"

    def forbidding_trigger(self, _: Status) -> str:
        with self.event_trigger("ddl_command_start", "RAISE 'no DDL'"):
            self.lab.ask(
                "ALTER EVENT TRIGGER guard DISABLE;"
                f"REVOKE EXECUTE ON FUNCTION {LIST_FILES} FROM qctl_replication;"
                "ALTER EVENT TRIGGER guard ENABLE ALWAYS"
            )
            self.fail_over()
            right = f"has_function_privilege('qctl_replication', '{LIST_FILES}', 'EXECUTE')"
            state = f"SELECT {right}, evtenabled FROM pg_event_trigger"
            self.until_sql(self.well()[0], state, "t|A")
        return "a trigger that always forbids DDL prevented neither a grant nor a failover"

    def login_trigger(self, _: Status) -> str:
        if int(self.lab.ask("SHOW server_version_num")[0]) < 170000:
            return "this version has no triggers on login"
        with self.event_trigger("login", "ASSERT inet_client_addr() IS NOT NULL"):
            self.fail_over()
        return "a trigger that refuses local logins did not prevent a failover"

    def default_role(self, _: Status) -> str:
        self.lab.ask("GRANT ALL ON numbers TO barred; ALTER DATABASE postgres SET role = barred")
        self.group("move", self.well()[1])
        self.lab.ask("SET ROLE NONE; ALTER DATABASE postgres RESET role")
        return "a default role without privileges did not prevent a move"

    def close_database(self, node: str) -> None:
        self.execute(node, "ALTER DATABASE postgres ALLOW_CONNECTIONS false", "template1")

    def reopen_database(self, node: str) -> None:
        self.execute(node, "ALTER DATABASE postgres ALLOW_CONNECTIONS true", "template1")

    def closed_database(self, _: Status) -> str:
        primary, standby = self.well()
        self.close_database(primary)
        self.group("restart")
        self.until_fault(primary, "not currently accepting connections")
        self.group("move", standby)
        self.reopen_database(standby)
        return "the group restarted and moved while the database postgres refused connections"

    def dropped_database(self, _: Status) -> str:
        primary, standby = self.well()
        self.close_database(primary)
        sessions = "pg_stat_activity WHERE datname = 'postgres'"
        for sql in (
            f"SELECT pg_terminate_backend(pid) FROM {sessions}",
            "CREATE DATABASE saved TEMPLATE postgres",
            "DROP DATABASE postgres WITH (FORCE)",
        ):
            self.execute(primary, sql, "template1")
        self.until_fault(standby, "does not exist")
        self.lab.lose(primary)
        self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
        self.lab.bring(primary)
        self.lab.until("a standby", lambda: self.copy_on(primary, standby)["state"] == "current")
        self.execute(standby, "ALTER DATABASE saved RENAME TO postgres", "template1")
        self.well()
        # This fails while any other session is in template1.
        self.execute(standby, "CREATE DATABASE other")
        self.execute(standby, "DROP DATABASE other")
        return "the group failed over and got a standby without the database postgres"

    def login_warning(self, _: Status) -> str:
        primary, _standby = self.well()
        update = "UPDATE pg_database SET datcollversion = {} WHERE datname = 'postgres'"
        before = "SELECT quote_nullable(datcollversion) FROM pg_database WHERE datname = 'postgres'"
        before = self.sql(primary, before)
        self.lab.qctl(primary, "resource", "set", "db.postgresql", "is_alive_s=1")
        server = self.postmaster(primary)
        self.execute(primary, update.format("'1'"))
        # A check that passes leaves no trace to wait for.
        time.sleep(4)
        self.lab.expect(self.postmaster(primary) == server, "the primary was restarted")
        self.execute(primary, update.format(before))
        self.lab.qctl(primary, "resource", "set", "db.postgresql", "is_alive_s=")
        return "a warning at each login did not fail the primary's checks"

    def held_standby(self, _: Status) -> str:
        _primary, standby = self.well()
        self.group("hold")
        self.by_hand(standby, "stop")
        self.until_said(standby, "not started during a hold")
        self.lab.until_writes()
        self.lab.expect(not self.path(standby, "postmaster.pid").exists(), "the standby runs")
        self.group("unhold")
        return "a standby that was stopped during a hold stayed down"

    def strict_standby(self, _: Status) -> str:
        primary, standby = self.well()
        self.group("set", "strict=yes")
        self.lab.lose(standby)
        self.until_said(primary, "the group is strict")
        self.until_sql(primary, "SELECT count(*) FROM pg_stat_replication", "0")
        self.lab.lose(primary)
        self.lab.bring(standby)
        self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
        self.lab.bring(primary)
        self.well()
        self.group("set", "strict=")
        return "the last standby of a strict group stayed current, and took over later"

    def until_readers_on(self, *nodes: str) -> str:
        def found() -> str | None:
            group = self.lab.status().get("groups", [{}])[-1]
            is_there = group.get("state") == "online" and group["node"] in nodes
            return str(group["node"]) if is_there else None

        return self.lab.until(f"the address for readers on one of {nodes}", found)

    def paused_readers(self, status: Status) -> str:
        primary, standbys = self.lab.roles(status)
        words = ["readers", "--standby-of", "db", "--address", "192.0.2.53/24"]
        self.lab.qctl(primary, "group", "create", *words)
        paused = self.until_readers_on(*standbys)
        self.sql(paused, "SELECT pg_wal_replay_pause()")
        self.until_readers_on(*(set(standbys) - {paused} or {primary}))
        self.sql(paused, "SELECT pg_wal_replay_resume()")
        self.until_readers_on(*standbys)
        self.lab.qctl(primary, "group", "delete", "readers", "--yes")
        return "the address for readers left a standby whose replay was paused"

    def replaced_program(self, _: Status) -> str:
        self.well()
        own = Path("/run/lab/programs")
        for path in self.lab.ask("SELECT setting FROM pg_config WHERE name ~ '^(PKGLIB|SHARE)DIR'"):
            link = Path(f"{own}{path}")
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(path)
        programs = Path(shutil.copytree(self.lab.programs, f"{own}{self.lab.programs}"))
        self.lab.qctl("a", "resource", "set", "db.postgresql", f"programs={programs}")
        self.group("restart")
        primary, _standby = self.well()
        Path(shutil.copy(programs / "postgres", programs / "new")).replace(programs / "postgres")
        self.until_said(primary, "from before an upgrade")
        self.lab.qctl("a", "resource", "set", "db.postgresql", f"programs={self.lab.programs}")
        self.group("restart")
        self.well()
        shutil.rmtree(own)
        return "a primary whose program was replaced asked for a restart"

    def serving(self) -> list[Round]:
        return [
            self.logging_trigger,
            self.forbidding_trigger,
            self.login_trigger,
            self.login_warning,
            self.default_role,
            self.closed_database,
            self.dropped_database,
            self.subscription,
            self.missing_locale,
            self.missing_collation,
            self.missing_extension,
            self.unchecked_standby,
            self.other_port,
            self.unmounted_tablespace,
            self.mounted_log,
            self.held_standby,
            self.strict_standby,
            self.paused_readers,
        ]


class ThreeCopies(Modes, Serving):
    def better_standby(self, status: Status) -> str:
        primary, (flawed, sound) = self.lab.roles(status)
        with self.library_on(primary, sound):
            self.until_fault(flawed, "/mnt/extra")
            self.lab.until("a forecast", lambda: self.lab.status()["groups"][0]["next"] == sound)
            self.lab.lose(primary)
            self.lab.until_writes()
            self.lab.expect(self.lab.roles(self.lab.status())[0] == sound, f"{flawed} took over")
            self.lab.bring(primary)
        return "a failover preferred the standby that had all libraries"

    def rounds(self) -> list[Round]:
        return [*Modes.rounds(self), self.paused_readers, self.better_standby]


def add_locale() -> None:
    """Gives the lab's mount namespace a locale xx_XX, which is in each machine's own /mnt."""
    locales = Path(shutil.copytree(LOCALES, "/run/locale", symlinks=True))
    (locales / "xx_XX.utf8").symlink_to("/mnt/locale")
    subprocess.run(["mount", "--bind", locales, LOCALES], check=True)
