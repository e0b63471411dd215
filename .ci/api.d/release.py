"""The record of a release's interface. Records are committed, so that no check builds a release."""

import json
import lzma
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

from checks import Check, checks_of
from compiler import Workspace
from growth import Inventory


@dataclass(frozen=True)
class Release:
    features: list[str]
    # Every name of every supported item.
    items: list[str]
    checks: list[Check]
    # The checks that cannot be written, each with the reason.
    left_out: list[str]

    @staticmethod
    def load(file: Path) -> "Release":
        fields = json.loads(lzma.decompress(file.read_bytes()))
        return Release(**fields | {"checks": [Check(**check) for check in fields["checks"]]})

    def save(self, file: Path) -> None:
        file.write_bytes(lzma.compress(json.dumps(asdict(self), indent=0).encode()))

    @staticmethod
    def generate(workspace: Workspace) -> "Release":
        surface = workspace.document()

        # Rustdoc names a type of a dependency by the private module that defines it, so the
        # compiler has to say which of the shorter paths is public.
        guesses = surface.guess_foreign_paths()
        wrong = workspace.failing([Check(guess, f"use {guess} as _;") for _, guess in guesses])
        for number, (defined, guess) in enumerate(guesses):
            if number not in wrong:
                surface.foreign.setdefault(defined, guess)

        # A check that fails against the release itself says nothing about a later tree. The
        # compiler stops after the first phase with errors, hence the loop.
        checks, left_out = checks_of(surface)
        while errors := workspace.failing(checks):
            for number, message in errors.items():
                if checks[number].is_essential:
                    sys.exit(f"the generator is wrong: {checks[number].code}\n{message}")
                left_out.append(f"{checks[number].subject}: {message}")
            checks = [check for number, check in enumerate(checks) if number not in errors]
        items = {name for entry in Inventory(surface).entries for name in entry.names}
        return Release(sorted(workspace.features()), sorted(items), checks, sorted(left_out))
