"""A namespace machine whose first process is a real systemd, with qctl's units.

It sees this host's files. What it writes is lost with its power, except in `WORK` and in `kept`.
"""

import hashlib
import shutil
from pathlib import Path

from matrix.api import Client
from matrix.checks import ROOT, expect, until
from matrix.lab import WORK
from matrix.namespace import Namespace


class Systemd(Namespace):
    def __init__(self, name: str, number: int, networks: tuple[str, ...] = ("lan",)) -> None:
        # The machine's process 1, as this host sees it.
        self.first = 0
        super().__init__(name, number, networks)
        self.kept = ["/etc/qctl", "/var/lib/qctl"]
        # A row that installs a package empties this, and the machine then boots without qctl.
        self.units = sorted(ROOT.glob("cli/dist/*.service"))
        # A script that runs on the machine after each boot, since it has lost its other files.
        self.after_boot = ""
        # The units that `start_service` starts. By default, that of a node or of a witness.
        self.enabled = ""

    def install(self, program: Path) -> None:
        self.program = program
        if self.first:
            shutil.copy(program, new := self.inside("/usr/bin/qctl.new"))
            new.rename(self.inside("/usr/bin/qctl"))

    def inside(self, path: str | Path) -> Path:
        assert self.first, f"{self.name} is off"
        return Path(f"/proc/{self.first}/root{path}")

    def command(self, script: str) -> list[str]:
        if not self.first:
            return super().command(script)
        initiator = f"QCTL_INITIATOR={self.environment['QCTL_INITIATOR']}"
        join = "echo 0 >/sys/fs/cgroup/init.scope/cgroup.procs"
        enter = f"nsenter --target={self.first} --all env -i HOME=/root {initiator}".split()
        path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"
        return [*enter, path, "sh", "-ec", f"{join}\n{script}"]

    def boot(self) -> None:
        super().boot()
        (is_up := self.directory / "up").unlink(missing_ok=True)
        settings = f"HOST_SECONDS=0 HOST_KEEPS_NETWORK=1 TMPDIR={self.directory}"
        host = f"{ROOT}/quorum/tests/kinds_unit/host.sh {WORK}"
        process = self.spawn(f"{settings} exec {host} sh -c 'touch {is_up}; exec sleep infinity'")
        until(f"{self.name} to boot", lambda: is_up.exists() or process.poll() is not None)
        expect(is_up.exists(), f"{self.name} does not boot: {self.log.read_text()}")
        scope = next(self.cgroup.glob("*/init.scope/cgroup.procs"))
        candidates = (Path("/proc", one, "comm") for one in scope.read_text().split())
        self.first = next(int(one.parent.name) for one in candidates if is_systemd(one))
        self.socket = self.inside("/run/qctl/qctl.sock")
        self.api = Client(str(self.socket))
        self.write("/etc/machine-id", hashlib.md5(self.name.encode()).hexdigest() + "\n")
        if self.units:
            self.install(self.program)
        for unit in self.units:
            shutil.copy(unit, self.inside("/etc/systemd/system"))
        self.sh(f"""
            echo {self.name} >/etc/hostname; hostname {self.name}
            for path in {" ".join(self.kept)}; do
                mkdir -p $path {self.files}$path; mount --bind {self.files}$path $path
            done
            {self.after_boot}
            systemctl daemon-reload
        """)

    def has_halted(self) -> bool:
        """Whether a shutdown or reboot is complete. The machine then needs `power_off`."""
        return not Path(f"/proc/{self.first}").exists()

    def power_off(self) -> None:
        super().power_off()
        self.first = 0

    def start_service(self) -> None:
        own = "qctl-witness" if self.is_witness else "qctl"
        self.sh(f"systemctl start --no-block {self.enabled or own}")

    def service(self) -> int:
        return int(self.sh("systemctl show --value --property MainPID qctl"))

    def logs(self) -> str:
        # The journal began under the machine ID that `boot` has replaced.
        return self.sh("journalctl --merge --no-pager --lines 400")


def is_systemd(name: Path) -> bool:
    try:
        return name.read_text() == "systemd\n"
    except OSError:
        return False
