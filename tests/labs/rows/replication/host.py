"""A machine with a disk for a database, and what an administrator does on it."""

import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from shlex import quote
from typing import NamedTuple

from matrix.checks import find, guarantee, run, until
from matrix.namespace import Namespace

PROGRAMS = "/usr/lib/postgresql/15/bin"


class Layout(NamedTuple):
    data: str
    config: str
    port: int = 5433
    disk_size: str = "300M"


LAYOUTS = {
    "debian": Layout("/var/lib/postgresql/15/main", "/etc/postgresql/15/main"),
    "redhat": Layout("/mnt/main", "/mnt/main"),
    # Each timeline and each rewind takes a segment of 16 MB, and the server keeps 1 GB of them.
    "defaults": Layout("/mnt/main", "/mnt/main", 5432, "3G"),
}


def send(number: signal.Signals, *processes: int) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, number)


def children(process: int) -> list[int]:
    return list(map(int, Path(f"/proc/{process}/task/{process}/children").read_text().split()))


class Host(Namespace):
    """Its attributes of the type `Path` reach its files from the lab, also while it is off."""

    def equip(self, layout: Layout) -> None:
        self.layout = layout
        self.disk, settings = self.directory / "disk", self.directory / "settings"
        options = f"size={layout.disk_size},mode=755,uid=postgres"
        run("mount", "--mkdir", "-t", "tmpfs", "-o", options, "disk", self.disk)
        settings.mkdir()
        self.locales = Path(shutil.copytree("/usr/lib/locale", self.directory / "locales"))
        folders = {
            "/mnt": self.disk,
            "/var/lib/postgresql": self.disk,
            "/etc/postgresql": settings,
            "/usr/lib/locale": self.locales,
        }
        self.on_boot = "".join(f"mount --bind {own} {path}\n" for path, own in folders.items())
        for path in "/run/postgresql", "/run/qctl", "/dev/shm":
            self.on_boot += f"mount --mkdir -t tmpfs -o mode=755,uid=postgres memory {path}\n"
        self.data, self.config = (
            next(own / path[len(top) + 1 :] for top, own in folders.items() if path.startswith(top))
            for path in (layout.data, layout.config)
        )
        self.saved, self.conf = Path(f"{self.data}.saved"), self.config / "postgresql.conf"

    def as_postgres(self, line: str) -> str:
        """Returns a script that runs this command as the owner of the database."""
        variables = f"PATH={PROGRAMS}:$PATH PGHOST=/run/postgresql PGPORT={self.layout.port}"
        return f"{variables} exec setpriv --reuid=postgres --regid=postgres --init-groups {line}"

    def tool(self, line: str) -> str:
        return self.sh(self.as_postgres(line))

    def try_tool(self, line: str) -> str:
        done = self.attempt(self.as_postgres(line))
        return (done.stdout + done.stderr).strip()

    def execute(self, *statements: str, database: str = "postgres") -> None:
        options = "".join(f" -c {quote(sql)}" for sql in statements)
        self.tool(f"psql -X -v ON_ERROR_STOP=1 -d {database}{options}")

    def sql(self, query: str) -> str:
        """Returns the result, or the error."""
        return self.try_tool(f"psql -XAtq -c {quote(query)}")

    def until_sql(self, query: str, value: str) -> None:
        until(f"{query} on {self.name}", lambda: find(rf"\A{value}\Z", self.sql(query)), pause=0.2)

    def until_commits_wait(self) -> None:
        waiting = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        self.until_sql(waiting, "t")

    def by_hand(self, verb: str) -> None:
        """Controls the server as the distribution's own scripts do."""
        option = f"'-c config_file={self.layout.config}/postgresql.conf'"
        self.tool(f"pg_ctl -D {self.layout.data} -l /dev/null -o {option} {verb}")

    @contextmanager
    def run_by_hand(self) -> Iterator[None]:
        self.by_hand("start")
        yield
        self.by_hand("stop")

    def postmaster(self) -> int:
        return int((self.data / "postmaster.pid").read_text().split("\n")[0])

    def crash(self) -> None:
        """Ends the server as an immediate shutdown does, and does not wait."""
        os.kill(self.postmaster(), signal.SIGQUIT)

    def until_stopped(self) -> None:
        until(f"{self.name} to stop", lambda: not (self.data / "postmaster.pid").exists())

    def until_forgotten(self, group: str) -> None:
        record = self.files / "state/copies" / group
        until(f"{self.name} to forget {group}", lambda: not record.exists())

    def initdb(self, options: str = "") -> None:
        self.tool(f"initdb --no-sync {options} -D {self.layout.data}")

    def backup(self) -> None:
        self.tool(f"pg_basebackup -c fast -D {self.layout.data}.saved")

    def snapshot(self) -> None:
        """Copies the data as a snapshot of its volume would."""
        # Only the server stands still. A silent node would lose its role meanwhile.
        send(signal.SIGSTOP, server := self.postmaster())
        send(signal.SIGSTOP, *children(server))
        run("cp", "-a", self.data, self.saved)
        send(signal.SIGCONT, *children(server), server)
        (self.saved / "postmaster.pid").unlink(missing_ok=True)

    def put_back(self) -> None:
        """Replaces the data with the backup or snapshot."""
        shutil.rmtree(self.data)
        self.saved.rename(self.data)

    @contextmanager
    def setting(self, line: str) -> Iterator[None]:
        self.conf.write_text(f"{self.conf.read_text()}{line}\n")
        yield
        self.conf.write_text(self.conf.read_text().replace(f"{line}\n", ""))

    @contextmanager
    def not_copied_anew(self) -> Iterator[None]:
        before = (self.data / "base").stat().st_ino
        yield
        guarantee((self.data / "base").stat().st_ino == before, f"{self.name} was copied anew")

    @contextmanager
    def unchanged(self) -> Iterator[None]:
        before = (control := self.data / "global/pg_control").read_bytes()
        yield
        guarantee(control.read_bytes() == before, f"the data on {self.name} was changed")

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        self.attempt("dd if=/dev/zero of=/mnt/filler bs=4M")
        yield
        self.sh("rm /mnt/filler")

    @contextmanager
    def mounted(self, source: str, target: str) -> Iterator[None]:
        self.sh(f"mount --bind {source} {target}")
        yield
        self.sh(f"umount --lazy {target}")
