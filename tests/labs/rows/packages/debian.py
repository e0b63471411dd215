"""The Debian packages of this program and of releases, and a machine that installs them."""

import atexit
import os
import shutil
import tempfile
from pathlib import Path
from subprocess import DEVNULL

from matrix import releases
from matrix.checks import ROOT, expect, run
from matrix.lab import WORK, lab
from matrix.systemd import Systemd

THIS = "this"
# Names a folder with the packages of this program, as `cli/dist/release-files` makes it.
FILES = "QCTL_RELEASE_FILES"


def folder_of(version: str) -> Path:
    return Path(os.environ[FILES]) if version == THIS else releases.tree(version) / "target/debian"


def pack(*versions: str) -> None:
    """Builds the missing packages, each with the script of its own version."""
    if FILES not in os.environ:
        # The processes that play the rows inherit the variable.
        os.environ[FILES] = tempfile.mkdtemp(prefix="qctl-packages-")
        atexit.register(shutil.rmtree, os.environ[FILES])
        run_packer(ROOT, lab.program, folder_of(THIS))
    for version in versions:
        if not any(folder_of(version).glob("qctl-dbgsym_*.deb")):
            run_packer(releases.tree(version), releases.released(version), folder_of(version))


def run_packer(tree: Path, program: Path, folder: Path) -> None:
    settings = f"QCTL_PACKAGE_DIR={folder}", "DPKG_DEB_COMPRESSOR_TYPE=none"
    run("env", *settings, tree / "cli/dist/debian-package", program, stdout=DEVNULL)


def package(version: str) -> Path:
    """Returns a path that all machines see."""
    if not (copy := WORK / f"{version}.deb").exists():
        found = list(folder_of(version).glob("qctl_*.deb"))
        expect(len(found) == 1, f"{folder_of(version)} must have one package qctl: {found}")
        shutil.copy(found[0], copy)
    return copy


class Debian(Systemd):
    """Has qctl only from a package. A boot installs it again, since the machine has lost it."""

    def __init__(self, name: str, number: int, networks: tuple[str, ...] = ("lan",)) -> None:
        super().__init__(name, number, networks)
        self.units, self.version = [], ""

    def boot(self) -> None:
        super().boot()
        # Indexing the manual would take longer than the rest of an installation.
        self.sh("rm --force /var/lib/man-db/auto-update")
        if self.version:
            self.unpack(self.version)

    def unpack(self, version: str) -> None:
        self.sh(f"dpkg --install {package(version)}")
        self.version = version

    def runs_installed_program(self) -> bool:
        return self.succeeds(f"test /proc/{self.service()}/exe -ef /usr/bin/qctl")

    def is_active(self, unit: str) -> bool:
        return self.succeeds(f"systemctl --quiet is-active {unit}")
