"""Builds Debian's zfs-dkms for the guests' kernel. The modules are cached beside that kernel's."""

import os
import shutil
from pathlib import Path

import debian
from lab import install, run, say


def add_modules(kernel: debian.Kernel) -> None:
    [modules] = kernel.directory.glob("files/lib/modules/*")
    if not (modules / "zfs").exists():
        say("building the ZFS modules, which takes about ten minutes once")
        build(modules.name).rename(modules / "zfs")
    kernel.files |= {file.stem: file for file in (modules / "zfs").iterdir()}


def build(release: str) -> Path:
    """Returns a directory with the modules for this release of Linux."""
    install("gcc-12", "make", "libelf1")
    suite, headers = debian.Suite("bookworm", debian.CACHE / "zfs"), f"linux-headers-{release}"
    suite.unpack(["zfs-dkms", headers, *suite.dependencies(headers, "linux-(?:headers|kbuild)-")])
    sources = suite.directory / "files/usr/src"
    [common], [zfs] = sources.glob("linux-headers-*-common"), sources.glob("zfs-*")
    (sources / headers / "Makefile").write_text(f"include {common}/Makefile\n")
    # Debugging information takes time, and BTF needs further tools.
    run("sed", "-i", "/^CONFIG_DEBUG_INFO/d", sources / headers / "include/config/auto.conf")
    places = f"--with-linux={common}", f"--with-linux-obj={sources / headers}"
    with (suite.directory / "log").open("w") as log:
        options = "--with-config=kernel", "--disable-dependency-tracking"
        run("./configure", *options, *places, cwd=zfs, stdout=log)
        run("make", f"-j{os.cpu_count()}", cwd=zfs / "module", stdout=log)
    built = suite.directory / "modules"
    built.mkdir()
    for module in zfs.glob("module/**/*.ko"):
        shutil.copy(module, built)
    return built
