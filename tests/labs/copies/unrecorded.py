"""Rounds of standby-lab in which no record says which copy is the newest."""

import re
import shutil
from collections.abc import Callable
from pathlib import Path

from admin import Round, Status
from upkeep import Upkeep


class Unrecorded(Upkeep):
    def move_to_b(self) -> None:
        if self.well()[0] != "b":
            self.group("move", "b")
            self.well()

    def delete(self) -> None:
        """Deletes the group while b is its primary. A new group tries a first."""
        self.move_to_b()
        self.lab.ask("SET client_min_messages = error; DROP TABLE IF EXISTS on_a, on_b")
        self.group("delete", "--yes")
        for node in self.lab.nodes:
            self.until_gone(Path(self.lab.outside(node, "/state/copies/db")))

    def create(self, *words: str) -> str:
        database = ["--postgresql", self.lab.data, f"programs={self.lab.programs}"]
        said = self.group("create", *database, "--address", "192.0.2.52/24", *words, check=False)
        self.lab.expect("Nothing was written" not in said, said)
        self.group("set", "moves_max=60", check=False)
        return said

    def write_by_hand(self, node: str) -> None:
        self.by_hand(node, "start")
        self.sql(node, "SELECT pg_promote() WHERE pg_is_in_recovery()")
        self.tool(node, "psql", "-c", f"CREATE TABLE on_{node} ()")
        self.by_hand(node, "stop")

    def expect_writes_of(self, node: str) -> None:
        self.well()
        tables = "SELECT tablename FROM pg_tables WHERE tablename IN ('on_a', 'on_b')"
        for one in self.lab.nodes:
            found = self.sql(one, tables)
            self.lab.expect(found == f"on_{node}", f"{one} has '{found}' instead of on_{node}")

    def created_again(self, _: Status) -> str:
        self.delete()
        self.create()
        self.lab.expect(self.well()[0] == "b", "the group has started on the former standby")
        return "a group that was created again started on the newest copy"

    def create_from(self, node: str) -> None:
        """Creates the group, which must change no copy until the operator chooses this one."""
        controls = [self.path(one, "global/pg_control") for one in self.lab.nodes]
        before = [file.read_bytes() for file in controls]
        said = self.create()
        self.lab.expect("--from NODE --yes" in said, said)
        said = self.group("start", "--from", node, check=False)
        self.lab.expect("add --yes" in said, said)
        after = [file.read_bytes() for file in controls]
        self.lab.expect(after == before, "a copy was changed without consent")
        self.group("start", "--from", node, "--yes")
        self.lab.refill(next(one for one in self.lab.nodes if one != node))

    def overtake_standby(self, save: Callable[[str], object]) -> None:
        """An earlier state of b is run by hand until its log is longer than that of a."""
        self.move_to_b()
        save("b")
        self.lab.until_writes()
        end = self.lab.ask("SELECT pg_current_wal_lsn() + (4 << 20)")[0]
        self.delete()
        self.put_back("b")
        self.by_hand("b", "start")
        write = "pg_logical_emit_message(false, 'fill', repeat('x', 4 << 20))"
        self.until_sql("b", f"SELECT {write} > '{end}'", "t")
        self.by_hand("b", "stop")
        self.create_from("a")

    def longer_backup(self, _: Status) -> str:
        self.overtake_standby(self.backup)
        return "a backup with a longer log did not overwrite the newer standby"

    def longer_snapshot(self, _: Status) -> str:
        self.overtake_standby(self.snapshot)
        return "a snapshot with a longer log did not overwrite the newer standby"

    def applied_again(self, _: Status) -> str:
        self.well()
        export = Path("/run/lab/export.toml")
        export.write_text(self.lab.qctl("a", "config", "export"))
        self.group("set", "only=b")
        self.lab.until("a primary on b", lambda: self.copy_on("b").get("primary"))
        self.until_gone(self.path("a", "postmaster.pid"))
        self.lab.until_writes()
        self.group("delete", "--yes")
        self.lab.qctl("a", "config", "apply", str(export), "--yes")
        return "an export that was applied again started on the newest copy"

    def adopted_pair(self, _: Status) -> str:
        """A primary and a lagging standby as pg_basebackup leaves it, with no list of starts."""
        self.delete()
        for node in self.lab.nodes:
            self.path(node, "qctl_starts").unlink()
            self.lab.as_postgres(node, "touch", f"{self.lab.data}/backup_label.old")
        self.by_hand("a", "start")
        self.by_hand("a", "stop")
        self.write_by_hand("b")
        self.create()
        self.expect_writes_of("b")
        return "of an adopted pair, the primary was started and not its lagging standby"

    def choose_between_diverged(self) -> None:
        for node in self.lab.nodes:
            self.write_by_hand(node)
        self.create_from("b")
        self.expect_writes_of("b")

    def diverged(self, _: Status) -> str:
        self.delete()
        self.choose_between_diverged()
        return "copies on two timelines waited for the operator's choice"

    def diverged_on_one_timeline(self, _: Status) -> str:
        self.delete()
        self.path("a", "standby.signal").unlink()
        self.choose_between_diverged()
        return "two primaries of one timeline waited for the operator's choice"

    def add_newer_node(self) -> None:
        self.write_by_hand("b")
        self.create("--only", "a")
        self.lab.until_writes()
        self.group("set", "only=")
        self.until_said("b", "may have writes that a lacks")

    def added_and_kept(self, _: Status) -> str:
        self.delete()
        kept = len(self.lab.numbers)
        self.add_newer_node()
        self.stop()
        self.discarded += len(self.lab.numbers) - kept
        del self.lab.numbers[kept:]
        self.group("start", "--from", "b", "--yes")
        self.refill_if_asked("a")
        self.expect_writes_of("b")
        return "a node that was added with newer data kept it, and the operator chose it"

    def added_and_refilled(self, _: Status) -> str:
        self.delete()
        self.write_by_hand("a")
        self.add_newer_node()
        self.group("refill", "--on", "b", "--yes")
        self.expect_writes_of("a")
        return "a node that was added with other data was overwritten only by a refill"

    def added_and_older(self, _: Status) -> str:
        self.delete()
        self.write_by_hand("b")
        self.create("--only", "b")
        self.group("set", "only=")
        self.expect_writes_of("b")
        return "a node that was added with older data followed automatically"

    def second_database(self, _: Status) -> str:
        primary, _standby = self.well()
        if self.lab.config == self.lab.data:
            return "this layout needs port= for a second database"

        def create(data: str) -> str:
            words = ["--only", primary, "--postgresql", data, f"programs={self.lab.programs}"]
            return self.lab.qctl(primary, "group", "create", "other", *words, check=False)

        said = create(self.lab.data)
        self.lab.expect("server of another group" in said, said)
        data = f"{self.lab.data}2"
        self.tool(primary, "initdb", "--no-sync", "-D", data)
        config = Path(self.lab.outside(primary, data), "postgresql.conf")
        for port, wanted in (self.lab.port, "is in use"), (5440, "is online"):
            config.write_text(f"port = {port}\nunix_socket_directories = '/run/postgresql'\n")
            said = create(data)
            self.lab.expect(wanted in said, said)
        self.lab.qctl(primary, "group", "delete", "other", "--yes")
        self.until_gone(Path(self.lab.outside(primary, "/state/copies/other")))
        shutil.rmtree(config.parent)
        return "a second database was refused only for a directory or a port that was in use"

    def major_upgrade(self, programs: str) -> str:
        """The recipe in docs/resources/postgresql.md, with pg_upgrade itself."""
        self.delete()
        lab, old = self.lab, ["-b", self.lab.programs, "-d", self.lab.config]
        with self.config("b").open("a") as file:
            file.write(f"data_directory = '{lab.data}'\n")
        lab.programs, lab.data = programs, f"{lab.data}-new"
        lab.config = lab.data
        self.tool("b", "initdb", "--no-sync", "--wal-segsize=1", "-D", lab.data)
        words = ["env", "-C", "/mnt", f"{programs}/pg_upgrade", *old, "-D", lab.data]
        said = lab.as_postgres("b", *words, check=False)
        logs = [log.read_text()[-3000:] for log in self.path("b").glob("pg_upgrade_*/*/log/*.log")]
        lab.expect("Upgrade Complete" in said, "\n".join([said, *logs]))
        sockets = "unix_socket_directories = '/run/postgresql'"
        self.config("b").write_text(f"port = {lab.port}\n{sockets}\n")
        self.config("b", "pg_hba.conf").write_text("host all postgres 192.0.2.100/32 trust\n")
        self.create()
        self.fail_over()
        version = re.split(r"\D", lab.ask("SHOW server_version")[0])[0]
        return f"the database was upgraded to version {version}, and failed over"

    def unrecorded(self) -> list[Round]:
        return [
            self.created_again,
            self.applied_again,
            self.adopted_pair,
            self.longer_backup,
            self.longer_snapshot,
            self.diverged,
            self.diverged_on_one_timeline,
            self.added_and_kept,
            self.added_and_refilled,
            self.added_and_older,
            self.second_database,
        ]
