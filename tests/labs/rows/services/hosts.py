"""Files that all machines share, and checks of what a command prints on one."""

import os
import re
from pathlib import Path

from matrix.array import loop_device
from matrix.checks import ROOT, expect, find, until
from matrix.lab import WORK
from matrix.machine import Machine
from matrix.manual import blocks
from matrix.systemd import Systemd

# The exit codes of qctl.
UNHEALTHY, REFUSED = 36, 107


def script(name: str, *lines: str) -> Path:
    (file := WORK / name).write_text("\n".join(["#!/bin/sh", *lines, ""]))
    file.chmod(0o755)
    return file


def unit(name: str, *lines: str) -> None:
    """Writes a unit for `add_units`. The lines begin in the section of its type."""
    (WORK / name).write_text("\n".join([f"[{name.split('.')[-1].title()}]", *lines, ""]))


def add_units(node: Systemd) -> None:
    node.units += [*WORK.glob("*.service"), *WORK.glob("*.timer")]


def web_server(name: str) -> Path:
    """Returns a program whose page begins with its node's name."""
    (file := WORK / name).write_text((ROOT / "tests/labs/rows/outages/app.py").read_text())
    file.chmod(0o755)
    return file


def shared_disk(name: str) -> str:
    """Makes a loop device, and returns a script that adds it to a machine as by-id/NAME."""
    device = loop_device(WORK / f"{name}.img", 64 << 20)
    number = device.stat().st_rdev
    numbers = f"{os.major(number)} {os.minor(number)}"
    return f"""
        mknod {device} b {numbers}; mkdir -p /dev/disk/by-id; ln -s {device} /dev/disk/by-id/{name}
    """


def block(page: str, text: str) -> str:
    """Returns the first code block of a page of the manual that has this text."""
    code = (one for one in blocks((ROOT / "docs" / page).read_text()) if one.language != "prose")
    expect(found := [one.text for one in code if text in one.text], f"docs/{page} lacks {text}")
    return found[0]


def prints(node: Machine, line: str, pattern: str, code: int = 0) -> re.Match[str]:
    done = node.attempt(line)
    said = done.stdout + done.stderr
    expect(done.returncode == code, f"{line} exits with {done.returncode} on {node.name}: {said}")
    return find(pattern, said)


def until_prints(node: Machine, line: str, pattern: str, code: int = 0) -> None:
    until(f"{line} on {node.name}", lambda: prints(node, line, pattern, code), 90, 0.2)


def until_inactive(node: Machine, name: str) -> None:
    until_prints(node, f"systemctl is-active {name}", "^inactive", 3)


def main_process(node: Machine, name: str) -> int:
    return int(node.sh(f"systemctl show --value --property MainPID {name}"))


def signal_service(node: Machine, name: str) -> None:
    node.sh(f"systemctl kill --kill-whom=main --signal={name} qctl")
