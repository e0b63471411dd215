"""Routine work and common mistakes of a database administrator, as rounds of standby-lab."""

import contextlib
import json
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from admin import ARCHIVE, Findings, Round, Status, children, send

STARTUP = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'"


def title(pid: int) -> str:
    return Path(f"/proc/{pid}/cmdline").read_text()


class Upkeep(Findings):
    @contextlib.contextmanager
    def altered(self, **settings: str) -> Iterator[None]:
        """These settings of ALTER SYSTEM are in force meanwhile."""
        for name, value in settings.items():
            self.lab.ask(f"ALTER SYSTEM SET {name} = '{value}'")
        self.lab.ask("SELECT pg_reload_conf()")
        yield
        for name in settings:
            self.lab.ask(f"ALTER SYSTEM RESET {name}")
        self.lab.ask("SELECT pg_reload_conf()")

    def diverge(self) -> str:
        """Fails over from a primary with log that its standby lacks. Returns it, still off."""
        primary, standby = self.well()
        sender = int(self.lab.ask("SELECT pid FROM pg_stat_replication")[0])
        send(sender, signal.SIGSTOP)
        self.lab.ask("SET synchronous_commit = local; CREATE TABLE unsent (); DROP TABLE unsent")
        self.lab.lose(primary)
        self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
        return primary

    def pgbackrest(self, _: Status) -> str:
        """The manual's recipe, after a try with a target beyond the archive."""
        primary, standby = self.well()
        config = ARCHIVE / "pgbackrest.conf"
        config.write_text(
            f"[global]\nrepo1-path={ARCHIVE}/repository\nlock-path=/run/postgresql\n"
            "spool-path=/run/postgresql\nlog-level-file=off\nstart-fast=y\ncompress-type=none\n"
            f"[db]\npg1-path={self.lab.data}\npg1-port={self.lab.port}\n"
            "pg1-socket-path=/run/postgresql\n"
        )
        words = ["/usr/bin/pgbackrest", f"--config={config}", "--stanza=db"]
        said = self.lab.as_postgres(primary, *words, "stanza-create", check=False)
        if "unexpected control version" in said:
            return "skipped: the installed pgBackRest is too old for this PostgreSQL"

        def put_in_place(target: str) -> None:
            self.stop()
            options = ["--delta", "--type=time", f"--target={target}"]
            self.lab.as_postgres(primary, *words, *options, "restore")

        with self.altered(archive_command=" ".join([*words, "archive-push", "%p"])):
            self.lab.as_postgres(primary, *words, "backup")
            # pgBackRest compares the target with the end of the backup in whole seconds.
            time.sleep(2)
            kept, when = len(self.lab.numbers), self.lab.ask("SELECT clock_timestamp()")[0]
            self.lab.ask("CREATE TABLE mistake ()")
            self.lab.as_postgres(primary, *words, "check")
            put_in_place(self.lab.ask("SELECT now() + interval '1 day'")[0])
            with self.same_copy(standby):
                said = self.group("restore", "--on", primary, "--yes", check=False)
                self.lab.expect("PostgreSQL exited" in said, said)
            put_in_place(when)
            self.restore(primary, kept)
            self.fail_over()
            self.lab.as_postgres(standby, *words, "check")
            is_gone = self.lab.ask("SELECT to_regclass('mistake') IS NULL") == ["t"]
            self.lab.expect(is_gone, "no restore")
        return "pgBackRest restored to a point in time at the second try, and a failover followed"

    def session_defaults(self, _: Status) -> str:
        defaults = {"default_transaction_isolation": "serializable", "idle_session_timeout": "2s"}
        with self.altered(statement_timeout="2s", password_encryption="md5", **defaults):
            file = self.path(self.well()[1], "postgresql.auto.conf")
            self.lab.until("the standby to have them", lambda: "idle_" in file.read_text())
            self.lab.bring(self.diverge())
            self.well()
        return "serializable transactions and short timeouts hindered neither failover nor rewind"

    def rewind(self, _: Status) -> str:
        primary, _standby = self.well()
        line = f"unix_socket_directories = '/run/postgresql, {self.lab.data}'"
        with self.setting(line, primary), self.same_copy(primary):
            self.group("restart")
            self.lab.bring(self.diverge())
            self.well()
            self.lab.expect(line in self.config(primary).read_text(), "a lost file")
        # pg_rewind fails while its source has that socket.
        self.group("restart")
        return "a rewind kept the node's configuration, despite a socket in the data directory"

    def changed_role(self, _: Status) -> str:
        old = self.diverge()
        self.lab.ask(
            "DROP OWNED BY qctl_replication;"
            "ALTER ROLE qctl_replication PASSWORD 'rotated' VALID UNTIL '2001-01-01'"
        )
        with self.same_copy(old):
            self.lab.bring(old)
            self.well()
        return "a copy was rewound after the role of the standbys had lost its password and rights"

    def deleted_log(self, _: Status) -> str:
        old = self.diverge()
        for file in self.path(old, "pg_wal").glob("?" * 24):
            file.unlink()
        self.lab.bring(old)
        return "an old primary whose log was deleted was copied anew"

    def long_absence(self, _: Status) -> str:
        _primary, standby = self.well()
        self.lab.lose(standby)
        self.lab.ask("SELECT pg_logical_emit_message(true, 'fill', repeat('x', 40 << 20))")
        self.lab.until("the archive", self.archive_segment().exists)
        self.lab.ask("CHECKPOINT")
        self.lab.bring(standby)
        return "a standby whose missing log the primary no longer had was copied anew"

    def reset_log(self, _: Status) -> str:
        primary, standby = self.well()
        self.group("hold")
        self.tool(primary, "pg_ctl", "-D", self.lab.data, "-m", "immediate", "stop")
        self.tool(primary, "pg_resetwal", "-f", self.lab.data)
        self.group("unhold", check=False)
        self.lab.refill(primary)
        self.lab.expect(self.well()[0] == standby, "the damaged copy has started")
        return "a primary gave way to its standby after pg_resetwal"

    def interrupted_copy(self, _: Status) -> str:
        primary, standby = self.well()
        self.group("refill", "--on", standby, "--yes")
        self.soon("a copy to begin", self.path(standby, ".qctl-new").exists)
        self.lab.lose(primary)
        self.lab.bring(primary)
        return "the primary lost its power while it was copied"

    def missing_library(self, _: Status) -> str:
        primary, standby = self.well()
        with self.altered(shared_preload_libraries="misspelt"):
            self.group("restart", check=False)
            self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
            self.until_said(primary, "PostgreSQL exited")
        return "ALTER SYSTEM on the new primary repaired a copy that could not start"

    def hasty_change(self, _: Status) -> str:
        with self.altered(work_mem="55MB"):
            self.group("move")
            self.lab.expect(self.lab.ask("SHOW work_mem") == ["55MB"], "ALTER SYSTEM was undone")
        self.well()
        with self.altered(max_prepared_transactions="3", shared_buffers="9MB"):
            self.group("restart")
            self.until_sql(self.well()[1], "SHOW shared_buffers", "9MB")
            self.lab.ask("BEGIN; CREATE TABLE prepared (); PREPARE TRANSACTION 'one'")
            self.group("move")
            self.lab.ask("COMMIT PREPARED 'one'")
            self.lab.ask("DROP TABLE prepared")
        self.group("restart")
        self.lab.until(
            "no pending restart", lambda: "needs a restart" not in json.dumps(self.lab.until_well())
        )
        return "ALTER SYSTEM just before a move or a restart reached both nodes"

    def no_waiting(self, _: Status) -> str:
        primary, _standby = self.well()
        self.lab.ask("ALTER SYSTEM SET synchronous_standby_names = ''")
        self.lab.ask("ALTER SYSTEM SET synchronous_commit = off")
        self.lab.ask("SELECT pg_reload_conf()")
        self.until_said(primary, "a failover loses commits")
        self.until_sql(primary, "SELECT sync_state FROM pg_stat_replication", "sync")
        self.lab.ask("ALTER SYSTEM RESET synchronous_commit")
        self.well()
        self.lab.expect(self.lab.ask("SHOW synchronous_commit") == ["on"], "healthy too early")
        self.lab.ask("ALTER SYSTEM RESET ALL")
        self.lab.ask("SELECT pg_reload_conf()")
        self.fail_over()
        return "commits waited for the standby again before the group was healthy"

    def promoted_by_hand(self, _: Status) -> str:
        _primary, standby = self.well()
        self.sql(standby, "SELECT pg_promote()")
        self.until_sql(standby, "SELECT status FROM pg_stat_wal_receiver", "streaming")
        self.fail_over()
        return "a standby that was promoted by hand became a standby again"

    def moved_directory(self, _: Status) -> str:
        _primary, standby = self.well()
        aside = self.path(standby).rename(f"{self.path(standby)}.aside")
        self.lab.until("a new copy", self.path(standby, "PG_VERSION").exists)
        shutil.rmtree(aside)
        return "a standby whose directory was moved away while it ran was filled again"

    def reused_pid(self, _: Status) -> str:
        _primary, standby = self.well()
        self.lab.lose(standby)
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user="postgres") as other:
            file = self.path(standby, "postmaster.pid")
            file.write_text(f"{other.pid}\n" + file.read_text().split("\n", 1)[1])
            self.lab.until_writes()
            self.lab.bring(standby)
            self.well()
        return "a standby started although another process had the number in postmaster.pid"

    def hung_standby(self, _: Status) -> str:
        send(self.postmaster(self.well()[1]), signal.SIGSTOP)
        self.fail_over()
        return "a standby whose postmaster hung was restarted and promoted"

    def stalled_replay(self, _: Status) -> str:
        """A standby that does not replay is not promoted."""
        primary, standby = self.well()
        startup = int(self.sql(standby, STARTUP))
        send(startup, signal.SIGSTOP)
        self.lab.until_writes()
        self.lab.lose(primary)
        self.lab.until_writes()
        self.lab.check()
        self.lab.bring(primary)
        return "a standby whose replay hung was promoted only with all that it had stored"

    def frozen_start(self, _: Status) -> str:
        primary, standby = self.well()
        refusal = "cannot run: PostgreSQL did not answer"
        # The primary stays closed for some seconds, because it waits for this standby.
        send(int(self.sql(standby, STARTUP)), signal.SIGSTOP)
        progress = Path(self.lab.outside(primary, "/run/copies/db/postgresql/progress"))
        before = progress.read_text()
        self.tool(primary, "pg_ctl", "-D", self.lab.data, "-W", "-m", "immediate", "stop")
        self.soon("a start", lambda: (now := progress.read_text()) != before and "running" in now)
        self.lab.lose(standby, "pi")
        time.sleep(15)
        self.lab.bring(standby, "pi")
        self.lab.on.remove("pi")
        self.well()
        self.lab.expect(refusal not in self.lab.qctl(primary, "events"), refusal)
        return "a start that was frozen for lack of a quorum did not fail"

    def flapping_standby(self, _: Status) -> str:
        _primary, standby = self.well()
        for _round in range(2):
            self.lab.lose(standby)
            self.lab.until_writes()
            self.lab.bring(standby)
            self.lab.until("a wait", lambda: self.lab.ask("SHOW synchronous_standby_names")[0])
        return "a standby that was lost again as soon as commits waited for it hung none"

    def tablespace(self, _: Status) -> str:
        primary, _standby = self.well()
        for node in self.lab.nodes:
            self.lab.as_postgres(node, "mkdir", "-p", "/mnt/space")
        self.lab.ask("CREATE TABLESPACE space LOCATION '/mnt/space'")
        self.until_said(primary, "tablespaces")
        self.lab.ask("DROP TABLESPACE space")
        self.lab.ask("CHECKPOINT")
        return "a new tablespace was reported"

    def secret_password(self, _: Status) -> str:
        with self.altered(shared_preload_libraries="pg_stat_statements"):
            self.group("restart")
            self.lab.ask("CREATE EXTENSION pg_stat_statements")
            found = self.lab.ask("SELECT count(*) FROM pg_stat_statements WHERE query ~ 'PASSWORD'")
            self.lab.expect(found == ["0"], "pg_stat_statements has the password")
            self.lab.ask("DROP EXTENSION pg_stat_statements")
        return "the password of the standbys stayed out of pg_stat_statements"

    def listed_addresses(self, _: Status) -> str:
        with self.setting("listen_addresses = '192.0.2.1, 192.0.2.2, 192.0.2.52'"):
            self.group("restart")
            self.fail_over()
            self.well()
        self.group("restart")
        return "a promoted standby listened on the group's address, which listen_addresses named"

    def lost_target(self, _: Status) -> str:
        primary, standby = self.well()
        server = self.postmaster(standby)
        # Its receiver goes on, but the server cannot be promoted.
        send(server, signal.SIGSTOP)
        self.group("move", standby, "--wait", "0")
        self.until_sql(primary, "SELECT pg_is_in_recovery()", "t")
        self.lab.expect(self.sql(primary, "SHOW primary_conninfo") == "", "it started too late")
        self.lab.lose(standby)
        self.lab.until_writes()
        self.lab.bring(standby)
        return "an old primary was a standby before its successor ran, and took the group back"

    def slow_recovery(self, _: Status) -> str:
        """The recovery gets one segment every 20 s, for longer than it may stand still."""
        _primary, standby = self.well()

        def recovering() -> int | None:
            with contextlib.suppress(OSError, ValueError):
                processes = children(self.postmaster(standby))
                return next((pid for pid in processes if "recovering" in title(pid)), None)
            return None

        def replay_segment(pid: int) -> None:
            before = title(pid)
            send(pid, signal.SIGCONT)
            self.soon("the next segment", lambda: title(pid) != before)
            send(pid, signal.SIGSTOP)

        with self.altered(max_wal_size="1GB", wal_keep_size="1GB"), self.same_copy(standby):
            self.lab.ask("CHECKPOINT")
            self.lab.ask("CREATE TABLE bulk AS SELECT generate_series(1, 1000000); DROP TABLE bulk")
            self.lab.ask("SET synchronous_commit = remote_apply; INSERT INTO numbers VALUES (0)")
            self.lab.lose(standby)
            self.lab.until_writes()
            self.lab.bring(standby)
            startup = self.soon("a recovery", recovering)
            for _step in range(4):
                replay_segment(startup)
                time.sleep(20)
                self.lab.expect(recovering() == startup, "the recovery was ended")
            self.lab.expect("FATAL" in self.sql(standby, "SELECT"), "the recovery was too short")
            send(startup, signal.SIGCONT)
            self.well()
        return "a standby that became consistent slowly was left to finish"

    def rounds(self) -> list[Round]:
        return [
            self.pgbackrest,
            self.session_defaults,
            self.rewind,
            self.changed_role,
            self.deleted_log,
            self.long_absence,
            self.reset_log,
            self.interrupted_copy,
            self.missing_library,
            self.hasty_change,
            self.no_waiting,
            self.promoted_by_hand,
            self.moved_directory,
            self.reused_pid,
            self.hung_standby,
            self.stalled_replay,
            self.frozen_start,
            self.flapping_standby,
            self.tablespace,
            self.secret_password,
            self.listed_addresses,
            self.lost_target,
            self.slow_recovery,
        ]
