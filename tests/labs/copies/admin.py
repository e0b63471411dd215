"""What an administrator does to a replicated PostgreSQL, as rounds of tests/labs/standby-lab.

Each round begins and ends with a healthy group `db` under load, and returns a line about itself.
After it the lab checks that every acknowledged commit is there.
"""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Protocol, TypeVar

T = TypeVar("T")
Status = dict[str, Any]
Round = Callable[[Status], str]
ARCHIVE = Path("/run/archive")
ARCHIVE_COMMAND = f"test ! -e {ARCHIVE}/away || sleep 600; cp %p {ARCHIVE}/%f"


def send(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def children(pid: int) -> list[int]:
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


class Client(Protocol):
    def ask(self, sql: str) -> list[str]: ...


class Lab(Protocol):
    """The cluster of standby-lab. `data` and `config` are folders as its machines see them."""

    nodes: list[str]
    on: set[str]
    numbers: list[int]
    data: str
    config: str
    programs: str
    port: int

    def qctl(self, machine: str, *words: str, check: bool = True) -> str: ...
    def as_postgres(self, machine: str, *words: str, check: bool = True) -> str: ...
    def command(self, machine: str, *words: str) -> list[str]: ...
    def outside(self, machine: str, path: str) -> str: ...
    def status(self, node: str | None = None) -> Status: ...
    def roles(self, status: Status) -> tuple[str, list[str]]: ...
    def ask(self, sql: str) -> list[str]: ...
    def connect(self, user: str) -> Client: ...
    def lose(self, *nodes: str) -> None: ...
    def bring(self, *nodes: str) -> None: ...
    def refill(self, node: str) -> None: ...
    def check(self) -> None: ...
    def until(self, what: str, look: Callable[[], T | None], pause: float = ...) -> T: ...
    def expect(self, is_true: object, what: str) -> None: ...
    def until_well(self) -> Status: ...
    def until_writes(self) -> None: ...


class Admin:
    """The tools of the rounds."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.discarded = 0
        self.unseen = 0

    def path(self, node: str, name: str = "") -> Path:
        return Path(self.lab.outside(node, self.lab.data), name)

    def config(self, node: str, name: str = "postgresql.conf") -> Path:
        return Path(self.lab.outside(node, self.lab.config), name)

    def postmaster(self, node: str) -> int:
        return int(self.path(node, "postmaster.pid").read_text().split("\n")[0])

    def tool(self, node: str, program: str, *words: str, check: bool = True) -> str:
        return self.lab.as_postgres(node, f"{self.lab.programs}/{program}", *words, check=check)

    def sql(self, node: str, sql: str) -> str:
        return self.tool(node, "psql", "-XAtq", "-c", sql, check=False).strip()

    def by_hand(self, node: str, verb: str) -> None:
        """Controls the server as the distribution's own scripts do."""
        option = f"-c config_file={self.lab.config}/postgresql.conf"
        self.tool(node, "pg_ctl", "-D", self.lab.data, "-l", "/dev/null", "-o", option, verb)

    def group(self, *words: str, check: bool = True) -> str:
        return self.lab.qctl(min(self.lab.on), "group", words[0], "db", *words[1:], check=check)

    def copy_on(self, node: str, seen_by: str | None = None) -> Status:
        copies: list[Status] = self.lab.status(seen_by).get("copies", [])
        return next((copy for copy in copies if copy["node"] == node), {})

    def soon(self, what: str, look: Callable[[], T | None]) -> T:
        """Waits for a state that passes quickly."""
        return self.lab.until(what, look, 0.001)

    def until_said(self, node: str, text: str) -> None:
        self.lab.until(f"{node} to say {text}", lambda: text in json.dumps(self.copy_on(node)))

    def until_sql(self, node: str, sql: str, value: str) -> None:
        self.lab.until(f"{sql} to be {value} on {node}", lambda: self.sql(node, sql) == value)

    def until_refused(self, text: str) -> None:
        def why() -> bool:
            return text in json.dumps(self.lab.status().get("groups"))

        self.lab.until(f"the start to be refused: {text}", why)

    def well(self) -> tuple[str, str]:
        """The primary and a standby, as soon as the group is healthy."""
        primary, others = self.lab.roles(self.lab.until_well())
        self.lab.check()

        def is_forgiven() -> bool:
            failures = self.lab.qctl(primary, "config", "get", "groups/db/failures", check=False)
            return not set(re.findall(r"\d (\w+)", failures)) & set(others)

        self.lab.until("earlier failures of the standbys to be forgotten", is_forgiven)
        return primary, others[0]

    def stop(self) -> None:
        self.group("stop")
        for node in self.lab.on:
            self.until_gone(self.path(node, "postmaster.pid"))

    def refill_if_asked(self, node: str) -> None:
        """For a copy that may follow by itself: its rollback may not show, or its qctl is old."""

        def state() -> str | None:
            copy = self.copy_on(node)
            if "group refill" in json.dumps(copy):
                return "waits"
            return "follows" if copy.get("state") == "current" and "lag_bytes" in copy else None

        if self.lab.until(f"the copy on {node} to follow or to wait", state) == "waits":
            self.lab.refill(node)

    def ignore_restore(self, node: str, instead: str) -> None:
        """No node may start the group until the operator has chosen a copy."""
        self.stop()
        control = self.path(node, "global/pg_control").read_bytes()
        said = self.group("start", check=False)
        self.lab.expect(f"group restore db --on {node}" in said, said)
        self.stop()
        self.group("start", "--from", instead, "--yes")
        self.until_said(node, "was left unchanged")
        is_kept = self.path(node, "global/pg_control").read_bytes() == control
        self.lab.expect(is_kept, f"the data on {node} was changed without consent")

    def until_gone(self, file: Path) -> None:
        self.lab.until(f"{file} to go", lambda: not file.exists())

    def fail_over(self) -> None:
        """The primary loses its power, and its standby has to have everything."""
        primary, _ = self.well()
        self.lab.lose(primary)
        self.lab.until_writes()
        self.lab.check()
        self.lab.bring(primary)

    def backup(self, node: str) -> int:
        """Makes a base backup, and returns how many commits it certainly has."""
        count = len(self.lab.numbers)
        shutil.rmtree(f"{self.path(node)}.saved", ignore_errors=True)
        self.tool(node, "pg_basebackup", "-c", "fast", "-D", f"{self.lab.data}.saved")
        return count

    def snapshot(self, node: str) -> None:
        """Copies the data as a snapshot of its volume would."""
        shutil.rmtree(f"{self.path(node)}.saved", ignore_errors=True)
        # Only the server stands still. A silent node would lose its role meanwhile.
        server = self.postmaster(node)
        send(server, signal.SIGSTOP)
        for pid in children(server):
            send(pid, signal.SIGSTOP)
        subprocess.run(["cp", "-a", self.path(node), f"{self.path(node)}.saved"], check=True)
        for pid in [*children(server), server]:
            send(pid, signal.SIGCONT)
        Path(f"{self.path(node)}.saved/postmaster.pid").unlink(missing_ok=True)

    def put_back(self, node: str) -> None:
        shutil.rmtree(self.path(node))
        os.rename(f"{self.path(node)}.saved", self.path(node))

    def restore(self, node: str, kept: int) -> None:
        self.discarded += len(self.lab.numbers) - kept
        del self.lab.numbers[kept:]
        plan = self.group("restore", "--on", node, check=False)
        self.lab.expect("would be overwritten" in plan, plan)
        self.group("restore", "--on", node, "--yes")

    @contextlib.contextmanager
    def setting(self, line: str, *nodes: str) -> Iterator[None]:
        """The configuration of these nodes, or of all, has this line meanwhile."""
        for node in nodes or self.lab.nodes:
            with self.config(node).open("a") as file:
                file.write(f"{line}\n")
        yield
        for node in nodes or self.lab.nodes:
            self.config(node).write_text(self.config(node).read_text().replace(f"{line}\n", ""))

    @contextlib.contextmanager
    def same_copy(self, node: str) -> Iterator[None]:
        """The data on this node must not be copied anew meanwhile."""
        before = self.path(node, "base").stat().st_ino
        yield
        self.lab.expect(self.path(node, "base").stat().st_ino == before, f"{node} was copied anew")

    @contextlib.contextmanager
    def full_disk(self, node: str) -> Iterator[None]:
        filler = self.path(node).with_name("filler")
        subprocess.run(["dd", "if=/dev/zero", f"of={filler}", "bs=4M"], capture_output=True)
        yield
        filler.unlink()

    def write_segments(self, until: Callable[[], object]) -> None:
        def is_done() -> object:
            with contextlib.suppress(OSError):
                self.lab.connect("postgres").ask(
                    "SELECT pg_logical_emit_message(true, 'fill', repeat('x', 3 << 20))"
                )
            return until()

        self.lab.until("a full disk to show", is_done)

    def archive_segment(self) -> Path:
        return ARCHIVE / self.lab.ask("SELECT pg_walfile_name(pg_switch_wal())")[0]


class Findings(Admin):
    """One round for each way in which commits were lost, or a database was down for no reason."""

    def point_in_time(self, _: Status) -> str:
        primary, _standby = self.well()
        self.backup(primary)
        self.lab.until_writes()
        kept, when = len(self.lab.numbers), self.lab.ask("SELECT clock_timestamp()")[0]
        self.lab.ask("CREATE TABLE mistake ()")
        self.lab.until("the archive", self.archive_segment().exists)
        self.stop()
        self.put_back(primary)
        self.path(primary, "recovery.signal").touch()
        with self.path(primary, "postgresql.auto.conf").open("a") as file:
            file.write(f"restore_command = 'cp {ARCHIVE}/%f %p'\nrecovery_target_time = '{when}'\n")
        self.restore(primary, kept)
        self.fail_over()
        self.lab.expect(
            self.lab.ask("SELECT to_regclass('mistake') IS NULL") == ["t"], "no restore"
        )
        return "a restore to a point in time was followed by a failover"

    def plain_restore(self, _: Status) -> str:
        primary, _standby = self.well()
        kept = self.backup(primary)
        self.group("restart")
        self.lab.ask("CREATE TABLE mistake ()")
        self.stop()
        self.path(primary, "PG_VERSION").unlink()
        self.until_said(primary, "empty or incomplete")
        self.put_back(primary)
        self.restore(primary, kept)
        self.fail_over()
        self.lab.expect(
            self.lab.ask("SELECT to_regclass('mistake') IS NULL") == ["t"], "no restore"
        )
        return "a restore of a base backup was followed by a failover"

    def unannounced_restore(self, _: Status) -> str:
        primary, standby = self.well()
        self.backup(primary)
        self.lab.until_writes()
        self.stop()
        self.put_back(primary)
        self.until_said(primary, "was replaced with a backup")
        self.by_hand(primary, "start")
        self.sql(primary, "SET synchronous_commit = off; SELECT pg_switch_wal(); CHECKPOINT")
        self.by_hand(primary, "stop")
        self.ignore_restore(primary, standby)
        self.lab.refill(primary)
        return "a backup that nobody announced was neither started nor overwritten"

    def restart_by_hand(self, _: Status) -> str:
        primary, _standby = self.well()
        self.group("hold")
        self.by_hand(primary, "restart")
        waiting = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        self.until_sql(primary, waiting, "t")
        self.lab.until("an unhealthy status", lambda: self.lab.status().get("healthy") is False)
        self.group("unhold")
        self.fail_over()
        return "a server that was restarted by hand acknowledged nothing, and was replaced"

    def foreign_timeline(self, _: Status) -> str:
        primary, standby = self.well()
        timeline = self.copy_on(primary)["timeline"]
        before = self.path(primary, f"pg_wal/{timeline:08X}.history")
        fork = self.lab.ask("SELECT pg_current_wal_lsn()")[0]
        trial = ARCHIVE / f"{timeline + 1:08X}.history"
        trial.write_text(f"{before.read_text() if timeline > 1 else ''}{timeline}\t{fork}\ttrial\n")
        trial.chmod(0o666)
        with self.setting(f"restore_command = 'cp {ARCHIVE}/%f %p || sleep 600'"):
            self.lab.until_writes()
            self.lab.lose(primary, standby)
            self.lab.bring(standby)
            self.lab.until_writes()
            self.lab.check()
        self.lab.bring(primary)
        return "neither a trial's timeline nor a hanging restore_command reached the promotion"

    def other_database(self, _: Status) -> str:
        primary, standby = self.well()
        self.stop()
        self.lab.lose(primary)
        os.rename(self.path(standby), f"{self.path(standby)}.saved")
        self.tool(standby, "initdb", "--no-sync", "-D", self.lab.data)
        self.until_said(standby, "a different data set")
        self.group("start", check=False)
        self.until_refused("a different data set")
        self.lab.bring(primary)
        self.until_refused("was replaced while the group was stopped")
        self.ignore_restore(standby, primary)
        refusal = self.group("refill", "--on", standby, "--yes", check=False)
        self.lab.expect("will not be overwritten" in refusal, refusal)
        self.put_back(standby)
        return "another database was neither promoted nor overwritten"

    def old_copy(self, _: Status) -> str:
        primary, standby = self.well()
        self.snapshot(standby)
        self.lab.until_writes()
        self.stop()
        self.lab.lose(primary)
        self.put_back(standby)
        self.group("start", check=False)
        self.until_refused("earlier state")
        self.lab.bring(primary)
        self.until_refused("was replaced while the group was stopped")
        self.ignore_restore(standby, primary)
        self.lab.refill(standby)
        return "a standby from before an orderly stop was not promoted"

    def rolled_back_primary(self, _: Status) -> str:
        primary, standby = self.well()
        self.snapshot(primary)
        self.lab.until_writes()
        self.group("hold")
        self.tool(primary, "pg_ctl", "-D", self.lab.data, "-m", "immediate", "stop")
        self.put_back(primary)
        self.group("unhold", check=False)
        self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
        self.refill_if_asked(primary)
        self.lab.expect(self.well()[0] == standby, "a rolled-back primary has started")
        return "a primary that was rolled back after a crash gave way to its standby"

    def full_primary(self, _: Status) -> str:
        primary, standby = self.well()
        with self.full_disk(primary):
            self.write_segments(lambda: self.copy_on(standby).get("primary"))
            self.lab.until_writes()
        return "a primary with a full disk failed over"

    def full_standby(self, _: Status) -> str:
        _primary, standby = self.well()
        with self.full_disk(standby):
            self.write_segments(lambda: "is full" in json.dumps(self.copy_on(standby)))
            self.lab.until_writes()
        return "a standby with a full disk left its primary alone"

    def crash(self, _: Status) -> str:
        primary, standby = self.well()
        started = self.sql(standby, "SELECT pg_postmaster_start_time()")
        self.tool(primary, "pg_ctl", "-D", self.lab.data, "-m", "immediate", "stop", check=False)
        self.well()
        is_same = self.sql(standby, "SELECT pg_postmaster_start_time()") == started
        return f"the primary crashed, and its standby {'ran on' if is_same else 'started again'}"

    def move_in_place(self, _: Status) -> str:
        _primary, standby = self.well()
        started = self.sql(standby, "SELECT pg_postmaster_start_time()")
        stale = self.lab.qctl(standby, "events").count("no longer on")
        self.group("move", standby)
        self.well()
        now = self.sql(standby, "SELECT pg_postmaster_start_time()")
        self.lab.expect(now == started, "the standby was restarted for its promotion")
        is_kept = self.lab.qctl(standby, "events").count("no longer on") <= stale
        self.lab.expect(is_kept, "a copy was stale during the move")
        return "a move promoted the standby in place, and no copy became stale"

    def expect_move_refused(self, why: str) -> None:
        primary, standby = self.well()

        def refusal() -> bool:
            return why in self.group("move", standby, "--dry-run", check=False)

        self.lab.until(f"a move to be refused: {why}", refusal)
        said = self.lab.qctl(primary, "node", "pause", primary, check=False)
        self.lab.expect(why in said, said)

    def until_reported(self, text: str) -> None:
        node, _standby = self.well()
        self.lab.until(
            f"the event {text}", lambda: f"has {text}" in self.lab.qctl(node, "events", "db")
        )
        self.lab.until(f"the history {text}", lambda: text in self.lab.qctl(node, "history", "db"))

    def unlogged(self, _: Status) -> str:
        self.lab.ask("CREATE UNLOGGED TABLE unlogged (n int PRIMARY KEY, more text)")
        self.group("move")
        self.lab.ask("INSERT INTO unlogged VALUES (1)")
        self.group("restart")
        self.expect_move_refused("would lose the rows of unlogged tables")
        primary, standby = self.well()
        said = self.group("set", f"only={standby}", check=False)
        self.lab.expect("would lose the rows of unlogged tables" in said, said)
        self.group("stop")
        self.group("set", f"prefer={standby}")
        self.group("start")
        self.group("set", "prefer=")
        self.lab.expect(self.well()[0] == primary, "it started without its rows")
        self.lab.expect(self.lab.ask("SELECT n FROM unlogged") == ["1"], "its rows were lost")
        self.group("set", "discard_unlogged=yes")
        self.group("move")
        self.until_reported("lost the rows of unlogged tables")
        self.group("set", "discard_unlogged=")
        self.lab.ask("DROP TABLE unlogged")
        return "unlogged rows survived a restart and a stop; a move lost them only with consent"

    def own_slots(self, _: Status) -> str:
        self.lab.ask("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
        self.lab.ask("SELECT pg_create_physical_replication_slot('receiver', true)")
        self.lab.ask("CREATE TABLE fed AS SELECT generate_series(1, 100)")
        unread = (
            "SELECT count(*) FROM pg_logical_slot_peek_changes('feed', NULL, NULL) "
            "WHERE data LIKE 'table public.fed:%'"
        )
        slots = "SELECT count(*) FROM pg_replication_slots"
        for _move in range(2):
            primary, standby = self.well()
            self.group("move", standby)
            self.lab.expect(self.lab.ask(unread) == ["100"], "a slot has lost changes")
            self.lab.expect(self.lab.ask(slots) == ["2"], "a slot was lost")
            self.until_sql(primary, slots, "0")
        with self.setting("max_replication_slots = 1", self.well()[1]):
            self.expect_move_refused("too low a max_replication_slots")
        self.fail_over()
        self.until_reported("lost the replication slot feed")
        self.lab.ask("DROP TABLE fed")
        return "slots moved with their unread changes, and a failover reported their loss"

    def limits(self, _: Status) -> str:
        for values in {"25", "26"}, {"60", "61"}:
            primary, _standby = self.well()
            # A promoted standby can still have the limit of an earlier round's primary.
            value = min(values - set(self.lab.ask("SHOW max_connections")))
            with self.setting(f"max_connections = {value}", primary):
                self.sql(primary, "SELECT pg_reload_conf()")
                self.until_said(primary, "needs a restart to apply max_connections")
                self.group("restart")
                self.lab.expect(self.lab.ask("SHOW max_connections") == [value], "an old limit")
                self.fail_over()
        self.well()
        self.group("restart")
        return "max_connections was lowered and raised on the primary alone, and it failed over"

    def lower_limit_on_standby(self, _: Status) -> str:
        primary, standby = self.well()
        with self.setting("max_connections = 70", primary), self.same_copy(standby):
            self.lab.lose(standby)
            self.lab.until_writes()
            self.group("restart")
            self.lab.bring(standby)
            self.well()
        # The standby can give up the higher limit only after its primary has.
        for _restart in range(2):
            self.group("restart")
            self.well()
        self.until_sql(standby, "SHOW max_connections", self.lab.ask("SHOW max_connections")[0])
        return "a standby with a lower max_connections came back without a new copy"

    def no_checkpoints_for_full_standby(self, _: Status) -> str:
        _primary, standby = self.well()
        last = "SELECT checkpoint_lsn FROM pg_control_checkpoint()"
        with self.full_disk(standby):
            self.write_segments(lambda: "is full" in json.dumps(self.copy_on(standby)))
            self.lab.ask("CHECKPOINT")
            before = self.lab.ask(last)
            time.sleep(12)
            self.lab.expect(self.lab.ask(last) == before, "the standby forces checkpoints")
        return "a standby with a full disk forced no checkpoint on its primary"

    def typo(self, _: Status) -> str:
        primary, standby = self.well()
        with self.setting("work_mem = 64 MB", primary):
            self.until_said(primary, "has an error")
            self.lab.lose(standby)
            self.lab.until_writes()
            self.lab.bring(standby)
            self.lab.until(
                "a standby", lambda: self.copy_on(standby, primary).get("state") == "current"
            )
            self.tool(
                primary, "pg_ctl", "-D", self.lab.data, "-m", "immediate", "stop", check=False
            )
            self.lab.until("a failover", lambda: self.copy_on(standby).get("primary"))
        return "a typo hung no commit, and the primary that could not restart failed over"

    def hanging_archive(self, _: Status) -> str:
        primary, standby = self.well()
        self.lab.ask("SELECT pg_create_logical_replication_slot('plain', 'test_decoding')")
        words = ["-d", "postgres", "-S", "plain", "--start", "--no-loop", "-f", "-"]
        words = ["runuser", "-u", "postgres", "--", f"{self.lab.programs}/pg_recvlogical", *words]
        # Nobody reads its output, so it stalls.
        with subprocess.Popen(
            self.lab.command(primary, *words), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as client:
            self.until_sql(primary, "SELECT active FROM pg_replication_slots", "t")
            self.lab.ask("CREATE TABLE bulk AS SELECT generate_series(1, 20000); DROP TABLE bulk")
            (ARCHIVE / "away").touch()
            segment = self.archive_segment()
            self.group("move", standby)
            (ARCHIVE / "away").unlink()
            client.kill()
        self.well()
        self.lab.ask("SELECT pg_switch_wal()")
        self.group("restart")
        self.lab.until("the log to be archived later", segment.exists)
        self.until_sql(primary, "SELECT count(*) FROM pg_replication_slots", "0")
        self.lab.ask("SELECT pg_drop_replication_slot('plain')")
        return "a move waited neither for the archive nor for a logical client, and kept its slot"

    def failover_slot(self, _: Status) -> str:
        _primary, standby = self.well()
        if int(self.lab.ask("SHOW server_version_num")[0]) < 170000:
            return "this version has no failover slots"
        self.lab.ask(
            "SELECT pg_create_logical_replication_slot('kept', 'test_decoding', failover => true)"
        )

        def is_synced() -> bool:
            self.lab.ask("SELECT pg_log_standby_snapshot()")
            self.lab.ask("SELECT count(*) FROM pg_logical_slot_get_changes('kept', NULL, NULL)")
            return (
                self.sql(standby, "SELECT synced AND NOT temporary FROM pg_replication_slots")
                == "t"
            )

        self.lab.until("the slot on the standby", is_synced)
        self.well()
        self.group("move", standby)
        self.lab.until_writes()
        changes = self.lab.ask(
            "SELECT count(*) > 0 FROM pg_logical_slot_get_changes('kept', NULL, NULL)"
        )
        self.lab.expect(changes == ["t"], "the slot has no changes")
        self.lab.ask("SELECT pg_drop_replication_slot('kept')")
        self.until_sql(standby, "SELECT count(*) FROM pg_replication_slots", "0")
        return "a failover slot survived a move"

    def own_configuration(self, _: Status) -> str:
        primary, standby = self.well()
        with contextlib.suppress(OSError):
            self.lab.connect("barred")
            self.lab.expect(False, "the hba_file is not in force")
        self.lab.ask("ALTER SYSTEM SET work_mem = '77MB'")
        self.until_sql(standby, "SHOW work_mem", "77MB")
        with self.setting("log_temp_files = 5", standby):
            self.until_said(standby, ": log_temp_files")
            self.group("refill", "--on", standby, "--yes")
            self.lab.until("a new copy", lambda: self.copy_on(standby).get("state") != "current")
            self.well()
            self.lab.expect("log_temp_files = 5" in self.config(standby).read_text(), "a lost file")
        refusal = self.group("refill", "--on", primary, "--yes", check=False)
        self.lab.expect("has the primary" in refusal, refusal)
        self.group("move", standby)
        self.lab.expect(self.lab.ask("SHOW work_mem") == ["77MB"], "ALTER SYSTEM was undone")
        with self.setting("synchronous_commit = off", standby):
            self.until_said(standby, "a failover loses commits")
        with self.setting("fsync = off", primary):
            self.until_said(primary, "a power failure can lose commits")
            self.lab.expect(self.lab.status().get("healthy") is False, "fsync = off is healthy")
        return "the administrator's configuration stayed in force over a refill and a move"

    def paused_replay(self, _: Status) -> str:
        primary, standby = self.well()
        self.sql(standby, "SELECT pg_wal_replay_pause()")
        self.until_said(standby, "replay is paused")
        self.lab.until_writes()
        self.lab.lose(primary)
        self.lab.until_writes()
        self.lab.bring(primary)
        return "a paused standby was shown, and replayed everything before its promotion"

    def full_connections(self, _: Status) -> str:
        _primary, standby = self.well()
        self.lab.qctl(standby, "resource", "set", "db.postgresql", "is_alive_s=1")
        started = self.lab.ask("SELECT pg_postmaster_start_time()")
        clients = []
        with contextlib.suppress(OSError):
            while True:
                clients.append(self.lab.connect("postgres"))
        self.lab.lose(standby)
        self.lab.until_writes()
        self.lab.bring(standby)
        self.lab.until_well()
        now = clients[0].ask("SELECT pg_postmaster_start_time()")
        self.lab.expect(now == started, "the primary was restarted")
        self.lab.qctl(standby, "resource", "set", "db.postgresql", "is_alive_s=")
        return "without a free connection the primary ran on, and its standby came back"

    def emptied_standby(self, _: Status) -> str:
        _primary, standby = self.well()
        self.lab.lose(standby)
        shutil.rmtree(self.path(standby))
        self.lab.bring(standby)
        return "an emptied standby was filled again"

    def snapshot_after_crash(self, status: Status) -> str:
        """The one loss that nothing can show: only a rolled-back copy comes back."""
        _primary, standby = self.well()
        kept = len(self.lab.numbers)
        self.snapshot(standby)
        self.lab.until_writes()
        self.lab.lose(*self.lab.nodes)
        self.put_back(standby)
        count = len(self.lab.numbers)
        self.lab.bring(standby)

        def outcome() -> str | None:
            if len(self.lab.numbers) > count:
                return "was not noticed"
            return "was refused" if "earlier state" in json.dumps(self.lab.status()) else None

        what = self.lab.until("a start or a refusal", outcome)
        if what == "was not noticed":
            self.unseen += count - kept
            del self.lab.numbers[kept:count]
        self.lab.bring(*(set(self.lab.nodes) - self.lab.on))
        if what == "was refused":
            self.lab.refill(standby)
        return f"a rollback after a power cut, with no other copy online, {what}"

    def losses(self) -> list[Round]:
        """The rounds that are short enough for every run of CI."""
        return [self.point_in_time, self.restart_by_hand, self.old_copy, self.move_in_place]

    def others(self) -> list[Round]:
        return [
            self.plain_restore,
            self.unannounced_restore,
            self.foreign_timeline,
            self.other_database,
            self.rolled_back_primary,
            self.full_primary,
            self.no_checkpoints_for_full_standby,
            self.crash,
            self.unlogged,
            self.own_slots,
            self.lower_limit_on_standby,
            self.limits,
            self.typo,
            self.hanging_archive,
            self.failover_slot,
            self.own_configuration,
            self.paused_replay,
            self.full_connections,
            self.emptied_standby,
            self.snapshot_after_crash,
        ]

    def at_random(self, seed: int, power_losses: list[Round], more: list[Round]) -> Round:
        """A round that draws an action of the administrator, or a loss of power."""
        dice = random.Random(seed)
        actions: list[Round] = [
            self.point_in_time,
            self.plain_restore,
            self.unannounced_restore,
            self.restart_by_hand,
            self.old_copy,
            self.other_database,
            self.rolled_back_primary,
            self.full_primary,
            self.full_standby,
            self.crash,
            self.limits,
            self.typo,
            self.emptied_standby,
            self.snapshot_after_crash,
        ]

        def cut_short(status: Status) -> str:
            verb, node = dice.choice(["move", "restart"]), dice.choice(self.lab.nodes)
            words = self.lab.command(node, "/run/lab/qctl", "group", verb, "db")
            with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
                time.sleep(dice.uniform(0, 1.5))
                self.lab.lose(node)
            self.lab.bring(node)
            return f"{node} lost its power during a {verb}"

        def one(status: Status) -> str:
            faults: list[Round] = [*power_losses, cut_short, cut_short, cut_short]
            self.lab.qctl(min(self.lab.on), "group", "start", "db")
            for file in sorted(ARCHIVE.glob("?" * 24), key=os.path.getmtime)[:-8]:
                file.unlink()
            return dice.choice(dice.choice([actions, more, faults]))(status)

        return one


class Modes(Admin):
    """The modes of replication, on three nodes."""

    def until_setting(self, begin: str) -> None:
        def is_set() -> bool:
            return self.lab.ask("SHOW synchronous_standby_names")[0].startswith(begin)

        self.lab.until(f"synchronous_standby_names to begin with {begin}", is_set)

    def any_one(self, status: Status) -> str:
        primary, (slow, _other) = self.lab.roles(status)
        self.group("set", "acks=1")
        self.until_setting("ANY 1")
        receiver = int(self.sql(slow, "SELECT pid FROM pg_stat_wal_receiver"))
        subprocess.run(["kill", "-STOP", str(receiver)], check=True)
        self.lab.until_writes()
        self.until_setting("ANY 1")
        self.lab.lose(primary)
        subprocess.run(["kill", "-KILL", str(receiver)], check=True)
        self.lab.until_writes()
        self.lab.check()
        self.lab.bring(primary)
        self.well()
        self.until_setting("ANY 1")
        self.group("set", "acks=")
        self.until_setting("FIRST 2")
        return "with acks=1 a stalled standby held up no commit, and the failover lost none"

    def asynchronous(self, status: Status) -> str:
        primary, (near, far) = self.lab.roles(status)
        self.group("set", f"async={far}", "strict=yes")
        self.until_setting("FIRST 1")
        self.well()
        self.lab.expect(self.copy_on(far)["asynchronous"], "the copy is not asynchronous")
        refusal = self.group("move", far, check=False)
        self.lab.expect("no current copy" in refusal, refusal)
        self.lab.lose(near)
        self.until_said(primary, "the group is strict")
        waiting = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        self.until_sql(primary, waiting, "t")
        self.lab.bring(near)
        self.well()
        self.group("set", "async=", "strict=")
        return "a strict group waited for its standby, and not for its asynchronous copy"

    def readers(self, status: Status) -> str:
        def node_of_readers() -> str | None:
            groups = self.lab.status().get("groups", [])
            nodes = [group["node"] for group in groups if group["state"] == "online"]
            return nodes[1] if len(set(nodes)) == 2 else None

        words = ["readers", "--standby-of", "db", "--address", "192.0.2.53/24"]
        self.lab.qctl("a", "group", "create", *words)
        self.group("move", self.lab.until("an address beside a standby", node_of_readers))
        self.lab.until("the address to leave the primary", node_of_readers)
        self.lab.qctl("a", "group", "delete", "readers", "--yes")
        return "the address for readers left the standby that was promoted"

    def second_sender(self, status: Status) -> str:
        """A standby reconnects while its old sender lingers, and the other standby lags."""
        primary, (twice, lagging) = self.lab.roles(status)
        self.until_setting("FIRST 2")
        senders = "SELECT pid FROM pg_stat_replication ORDER BY application_name"
        old, stalled = map(int, self.lab.ask(senders))
        receiver = int(self.sql(twice, "SELECT pid FROM pg_stat_wal_receiver"))
        # A receiver that is younger than wal_retrieve_retry_interval is not replaced at once.
        time.sleep(5)
        send(stalled, signal.SIGSTOP)
        time.sleep(0.3)
        count = len(self.lab.numbers)
        send(old, signal.SIGSTOP)
        send(receiver, signal.SIGTERM)
        time.sleep(2)
        confirmed = len(self.lab.numbers) - count
        is_current = self.copy_on(lagging, primary).get("state") == "current"
        for sender in old, stalled:
            send(sender, signal.SIGCONT)
        self.lab.expect(is_current, f"{lagging} became stale too early for this round")
        self.lab.expect(not confirmed, f"{lagging} was current without {confirmed} commits")
        return "a standby with two senders confirmed no commit for the other standby"

    def slot_of_lost_standby(self, status: Status) -> str:
        primary, (lost, other) = self.lab.roles(status)
        retaining = "SELECT count(restart_lsn) FROM pg_replication_slots"
        self.until_sql(primary, retaining, "2")
        self.lab.lose(lost)
        self.until_sql(primary, retaining, "1")
        self.lab.bring(lost)
        self.well()
        self.group("move", other)
        self.until_sql(other, f"{retaining} WHERE active", "2")
        self.until_sql(primary, retaining, "0")
        return "no slot retained log for a lost standby, or on a former primary"

    def too_few_slots(self, status: Status) -> str:
        primary, (standby, _other) = self.lab.roles(status)
        with self.setting("max_replication_slots = 1", *self.lab.nodes):
            self.group("restart")
            self.until_said(primary, "raise max_replication_slots")
            self.well()
            self.group("refill", "--on", standby, "--yes")
            self.lab.until("a new copy", lambda: self.copy_on(standby).get("state") != "current")
            self.well()
        self.group("restart")
        self.until_sql(primary, "SELECT count(*) FROM pg_replication_slots WHERE active", "2")
        return "with too few slots the primary restarted, warned, and refilled a standby"

    def rounds(self) -> list[Round]:
        slots = [self.second_sender, self.slot_of_lost_standby, self.too_few_slots]
        return [*slots, self.any_one, self.asynchronous, self.readers]
