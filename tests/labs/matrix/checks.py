"""Commands on this host, bounded waits, and the checks that fail a row."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[3]
BEGAN = time.monotonic()

Found = TypeVar("Found")


class Failed(Exception):
    pass


class SafetyViolation(Exception):
    """Unlike `Failed`, it also ends a wait."""


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:6.1f} s  {text}", flush=True)


def expect(is_true: object, complaint: str) -> None:
    if not is_true:
        raise Failed(complaint)


def guarantee(is_true: object, complaint: str) -> None:
    """For what must never happen, such as a lost write or a second instance."""
    if not is_true:
        raise SafetyViolation(complaint)


def find(pattern: str, text: str) -> re.Match[str]:
    """Fails unless the text has the pattern, in which ^ and $ match at each line."""
    if match := re.search(pattern, text, re.MULTILINE):
        return match
    raise Failed(f"{pattern!r} is not in:\n{text}")


def until(
    what: str, look: Callable[[], Found | None], seconds: float = 120, pause: float = 0.1
) -> Found:
    """Returns the first true value that `look` finds. If it raises `Failed`, it has found none."""
    end = time.monotonic() + seconds
    while True:
        reason = ""
        try:
            if found := look():
                return found
        except Failed as failure:
            reason = f"\n{failure}"
        expect(time.monotonic() < end, f"not within {seconds} s: {what}{reason}")
        time.sleep(pause)


def stays(what: str, look: Callable[[], object], seconds: float, pause: float = 0.2) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        expect(look(), f"not for {seconds} s: {what}")
        time.sleep(pause)


@contextmanager
def together(*contexts: AbstractContextManager[object]) -> Iterator[None]:
    """Makes one fault, or one check, of several."""
    with ExitStack() as stack:
        for context in contexts:
            stack.enter_context(context)
        yield


def run(*command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, check=True, text=True, **options)


def install(*packages: str) -> None:
    """Installs Debian packages without starting their services."""

    def is_installed(name: str) -> bool:
        query = ["dpkg-query", "-W", "-f=${db:Status-Status}", name]
        return subprocess.run(query, capture_output=True).stdout == b"installed"

    if not (missing := [name for name in packages if not is_installed(name)]):
        return
    expect(os.geteuid() == 0, f"missing packages: apt-get install {' '.join(missing)}")
    policy = Path("/usr/sbin/policy-rc.d")
    if is_ours := not policy.exists():
        policy.write_text("#!/bin/sh\nexit 101\n")
        policy.chmod(0o755)
    try:
        apt = "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq", "-oDPkg::Lock::Timeout=600"
        run(*apt, "update")
        run(*apt, "install", "-y", "--no-install-recommends", *missing, stdout=subprocess.DEVNULL)
    finally:
        if is_ours:
            policy.unlink()
