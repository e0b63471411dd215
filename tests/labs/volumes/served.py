"""Data LUNs from `qctl target serve`. Unlike LIO, it takes each new session for a new nexus."""

import os
import subprocess
from pathlib import Path

from guests import FABRICS, Host
from lab import WORK, run
from luns import LUN_BYTES, DataLuns, wwid
from transports import Iscsi

ADDRESSES = {path: f"{prefix}.100" for path, prefix in FABRICS.items()}


def target(lun: int) -> str:
    return f"iqn.2026-01.test:lun{lun}"


def portal(lun: int, path: int) -> str:
    return f"{ADDRESSES[path]}:{13260 + lun}"


class ServedLuns(DataLuns):
    """Each LUN is a target of its own, outside the machines. The quorum disk stays on LIO."""

    def __init__(self, luns: list[int], packages: Path, program: Path) -> None:
        super().__init__(luns, packages)
        self.program = program.resolve()
        self.servers: dict[int, subprocess.Popen[bytes]] = {}
        rules, logins = "", ""
        for lun in luns:
            # Gives multipath the ID for which it has the alias lunN.
            rules += f'ENV{{ID_SCSI_SERIAL}}=="LUN{lun}", ENV{{ID_SERIAL}}="{wwid(lun)}"\n'
            for path in ADDRESSES:
                record = f"iscsiadm -m node -T {target(lun)} -p {portal(lun, path)}"
                logins += f"{record} -o new; {record} --login\n"
        first = Iscsi.files["bin/attach"]
        attach = self.files["bin/attach"].replace(first, first + logins)
        self.files = self.files | {"lib/udev/rules.d/62-ids.rules": rules, "bin/attach": attach}

    def export(self, array: Host, nodes: list[Host]) -> None:
        Iscsi.export(self, array, nodes)
        for path, address in ADDRESSES.items():
            # A bridge would otherwise change its MAC address when a cable is pulled.
            run("ip", "link", "set", f"fabric{path}", "address", f"52:54:00:00:0{path}:ff")
            run("ip", "address", "add", f"{address}/24", "dev", f"fabric{path}")
        for lun in self.luns:
            self.serve(lun)

    def serve(self, lun: int) -> None:
        file = Path(WORK) / f"lun{lun}"
        file.touch()
        os.truncate(file, LUN_BYTES)
        options = [f"--file={file}", f"--serial=LUN{lun}", f"--iqn={target(lun)}"]
        options += [f"--listen={portal(lun, path)}" for path in ADDRESSES]
        command = [str(self.program), "target", "serve", "--accept-no-authentication", *options]
        with file.with_suffix(".console").open("a") as log:
            self.servers[lun] = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self, lun: int) -> None:
        if server := self.servers.pop(lun, None):
            server.terminate()
            server.wait()

    def holder(self, lun: int) -> str | None:
        """Returns the node whose key is on a reserved LUN."""
        url = f"iscsi://{portal(lun, 1)}/{target(lun)}/0"
        command = [str(self.program), "--initiator=iqn.2026-01.lab:watcher", "disk", "show", url]
        shown = " ".join(subprocess.check_output(command, text=True).split())
        nodes = {node for node in "bc" if f"iqn.2026-01.test:{node}" in shown}
        return None if "reservation none" in shown else "".join(sorted(nodes))
