"""A disk array: a machine that runs `qctl target serve`."""

import subprocess
from pathlib import Path

from matrix.cgroup import Cgroup
from matrix.checks import run, until
from matrix.lab import lab


class Disk:
    """An iSCSI disk with its own target process. Its data outlasts the process."""

    def __init__(self, array: Cgroup, name: str, *portals: str, size: str = "64MiB") -> None:
        """A portal is ADDRESS:PORT. By default, there is one on the array's first network."""
        self.array, self.name, self.size = array, name, size
        self.portals = portals or (f"{array.address}:3260",)
        self.file, self.log = array.directory / name, array.directory / f"{name}.log"
        self.target = f"iqn.2026-01.test:{name}"
        self.url = f"iscsi://{','.join(self.portals)}/{self.target}/0"
        self.process: subprocess.Popen[bytes] | None = None
        self.serve()

    def __str__(self) -> str:
        return self.url

    def serve(self, options: str = "") -> None:
        """Starts the target anew, with further options such as --fault."""
        self.stop()
        self.log.write_text("")
        options += "".join(f" --listen {portal}" for portal in self.portals)
        options += f" --file {self.file} --size {self.size} --iqn {self.target}"
        # A real array does not compete with the nodes for processors.
        serve = "exec qctl --json target serve --urgent --accept-no-authentication"
        self.process = self.array.spawn(f"{serve} {options}", self.log)
        until(f"{self.name} to listen; see {self.log}", lambda: '"url"' in self.log.read_text())

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


def loop_device(image: Path, size: int) -> Path:
    """Creates a file of that many bytes, and a device for it that vanishes with the lab."""
    image.write_bytes(bytes(size))
    device = Path(run("losetup", "--find", "--show", image, capture_output=True).stdout.strip())
    lab.cleanup.enter_context(device.open("rb"))
    # This takes effect when its last user has closed it.
    run("losetup", "--detach", device)
    return device
