"""Downloads and unpacks Debian's packages and kernels. The host's own packages are untouched."""

import functools
import hashlib
import lzma
import os
import re
import shutil
import struct
import subprocess
from collections.abc import Iterable
from pathlib import Path

from matrix.checks import run

CACHE = Path("/var/tmp/qctl-lab-packages")
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
STABLE = "bookworm"


class Suite:
    """A Debian suite with private package lists. An earlier content of `directory` is deleted."""

    def __init__(self, name: str, directory: Path) -> None:
        self.directory = directory
        shutil.rmtree(directory, ignore_errors=True)
        (directory / "lists/partial").mkdir(parents=True)
        (directory / "status").touch()
        query = ["apt-get", "indextargets", "--format=$(REPO_URI)", "Label: Debian"]
        mirrors = subprocess.check_output(query, text=True).split()
        mirror = mirrors[0] if mirrors else "http://deb.debian.org/debian"
        source = f"deb [signed-by={KEYRING}] {mirror} {name} main contrib\n"
        (directory / "sources.list").write_text(source)
        self.apt("apt-get", "--error-on=any", "update")

    def apt(self, *words: str) -> str:
        settings = [
            f"Dir::Etc::sourcelist={self.directory}/sources.list",
            "Dir::Etc::sourceparts=/dev/null",
            f"Dir::State::lists={self.directory}/lists",
            f"Dir::State::status={self.directory}/status",
            f"Dir::Cache={self.directory}",
            "Dir::Cache::pkgcache=pkgcache.bin",
            "APT::Sandbox::User=root",
        ]
        command = ["env", "LC_ALL=C", *words, *(f"-o{setting}" for setting in settings)]
        return subprocess.check_output(command, cwd=self.directory, text=True)

    def dependencies(self, packages: Iterable[str], pattern: str) -> list[str]:
        listed = self.apt("apt-cache", "depends", *packages)
        return re.findall(rf"Depends: ({pattern}\S+)", listed)

    def unpack(self, packages: Iterable[str]) -> None:
        self.apt("apt-get", "download", *packages)
        for package in self.directory.glob("*.deb"):
            run("dpkg-deb", "-x", package, self.directory / "files")
            package.unlink()


def copy_from_host(root: Path, files: Iterable[str]) -> None:
    for file in files:
        copy = root / file.lstrip("/")
        if not os.path.lexists(copy):
            copy.parent.mkdir(parents=True, exist_ok=True)
            (shutil.copytree if os.path.isdir(file) else shutil.copy)(file, copy)


def copy_libraries(root: Path, programs: Iterable[Path]) -> None:
    """Adds the host's copy of each library that the programs need and `root` lacks."""
    places = "lib", "lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu"
    environment = os.environ | {"LD_LIBRARY_PATH": ":".join(f"{root}/{one}" for one in places)}
    # It fails for a script, which needs no library.
    needs = subprocess.run(["ldd", *programs], env=environment, text=True, capture_output=True)
    libraries = set(re.findall(r"(/\S+) \(0x", needs.stdout))
    copy_from_host(root, (one for one in libraries if not one.startswith(str(root))))


def unpacked(packages: set[str]) -> Path:
    """Returns a folder with the files of these packages of Debian 12, and of their libraries."""
    directory = CACHE / hashlib.sha256(" ".join(sorted(packages)).encode()).hexdigest()[:12]
    files, stamp = directory / "files", directory / "unpacked"
    if not stamp.exists():
        suite, wanted, new = Suite(STABLE, directory), set(packages), packages
        # The C library has to be the host's, whose `ldd` and programs use the others.
        while new := set(suite.dependencies(new, "lib")) - wanted - {"libc6", "libc-bin"}:
            wanted |= new
        suite.unpack(wanted)
        copy_libraries(files, files.glob("**/*bin/*"))
        shutil.rmtree(directory / "lists")
        (directory / "pkgcache.bin").unlink()
        stamp.write_text(" ".join(sorted(wanted)))
    return files


class Kernel:
    """The newest kernel of a suite."""

    def __init__(self, suite: str = STABLE) -> None:
        self.directory = CACHE / suite
        self.vmlinux = self.directory / "vmlinux"
        if not self.vmlinux.exists():
            self.download(Suite(suite, self.directory))

    @functools.cached_property
    def files(self) -> dict[str, Path]:
        files = self.directory.glob("files/**/*.ko*")
        return {file.name.split(".")[0].replace("-", "_"): file for file in files}

    def download(self, suite: Suite) -> None:
        [package] = suite.dependencies(["linux-image-amd64"], "linux-image-")
        # Since Linux 7, this package only depends on those that have the files.
        suite.unpack(suite.dependencies([package], "linux-(?:binary|modules)-") or [package])
        images = self.directory.glob("files/**/vmlinuz*")
        image = next(file for file in images if file.is_file()).read_bytes()
        # An emulated processor takes seconds to unpack the kernel. The payload ends with its size.
        offset, length = struct.unpack_from("<II", image, 0x248)
        payload = image[offset + (image[0x1F1] + 1) * 512 :][: length - 4]
        unpacker = "xz" if payload.startswith(b"\xfd7zXZ") else "zstd"
        self.vmlinux.write_bytes(subprocess.check_output([unpacker, "-dc"], input=payload))

    def modules(self, names: list[str]) -> dict[str, bytes]:
        """Returns modules with their dependencies in load order, except those that are built in."""
        found: dict[str, bytes] = {}

        def add(name: str) -> None:
            if name in found or name not in self.files:
                return
            code = self.files[name].read_bytes()
            if self.files[name].suffix == ".xz":
                code = lzma.decompress(code)
            for needs in re.findall(rb"depends=([\w,-]+)\0", code):
                for need in needs.decode().replace("-", "_").split(","):
                    add(need)
            found[name] = code

        for name in names:
            add(name)
        return found
