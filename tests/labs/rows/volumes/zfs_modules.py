"""Builds Debian's zfs-dkms for the machines' kernel. Its modules are cached beside the kernel's."""

import os
import shutil
from pathlib import Path

from matrix.checks import install, run, say
from matrix.qemu import debian


def add_modules(kernel: debian.Kernel) -> None:
    [modules] = kernel.directory.glob("files/lib/modules/*")
    if not (modules / "zfs").exists():
        say("building the ZFS modules, which takes about ten minutes once")
        build(modules.name).rename(modules / "zfs")


def build(release: str) -> Path:
    """Returns a directory with the modules for this release of Linux."""
    install("gcc-12", "make", "libelf1")
    suite, headers = debian.Suite(debian.STABLE, debian.CACHE / "zfs"), f"linux-headers-{release}"
    needs = suite.dependencies([headers], "linux-(?:headers|kbuild)-")
    suite.unpack(["zfs-dkms", headers, *needs])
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
