"""What the rows of one process share: the program, the seed, and what must be cleaned up."""

import os
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

# In memory, private to the process, and at the same path on all machines but emulated ones.
WORK = Path("/run/lab")

Item = TypeVar("Item")


class Lab:
    program: Path
    # The folder with the example programs of this version.
    examples: Path
    seed: int
    is_long: bool
    # The present row's folder, which outlasts the lab. Evidence and measurements go there.
    results: Path

    def __init__(self) -> None:
        self.random = random.Random()
        self.cleanup = ExitStack()
        # After a failure, each of these copies what it knows to the folder that it gets.
        self.reporters: list[Callable[[Path], None]] = []

    def rounds(self, short: int, long: int) -> int:
        """How often a row repeats its fault. ROUNDS overrides both numbers."""
        return int(os.environ.get("ROUNDS", long if self.is_long else short))

    def draws(self, items: Sequence[Item]) -> Iterator[Item]:
        """Yields all items in a random order, again and again, so that a short run misses none."""
        while True:
            yield from self.random.sample(items, len(items))


lab = Lab()
