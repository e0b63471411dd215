"""Setups, and the rows that play a fault on them. A row is named SETUP.FAULT.VARIANT..."""

import functools
import importlib
import inspect
import itertools
import pkgutil
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Concatenate, Generic, TypeVar

Scene = TypeVar("Scene")
Variants = Iterable[object]


@dataclass(frozen=True)
class Row:
    name: str
    claim: str
    setup: "Setup[Any]"
    # The arguments of the setup. Rows that agree in them share its machines, one after the other.
    variant: dict[str, Any]
    play: Callable[[Any], object]
    # Whether it plays only with --long, or when it is named exactly.
    is_long: bool = False
    # Whether it has machines of its own, because it needs them new or ruins them.
    is_alone: bool = False


ROWS: list[Row] = []


def combinations(variants: dict[str, Variants]) -> Iterator[dict[str, Any]]:
    for values in itertools.product(*variants.values()):
        yield dict(zip(variants, values, strict=True))


def name_of(function: Callable[..., object]) -> str:
    return function.__name__.replace("_", "-")


@dataclass(frozen=True)
class Setup(Generic[Scene]):
    name: str
    make: Callable[..., Scene]
    variants: dict[str, Variants]
    packages: Sequence[str]
    prepare: Callable[[], object]
    is_heavy: bool
    after: Callable[[Any], object] = lambda scene: None

    def row(
        self,
        *,
        long: bool | Callable[[dict[str, Any]], bool] = False,
        alone: bool = False,
        **variants: Variants,
    ) -> Callable[[Callable[Concatenate[Scene, ...], object]], Callable[..., object]]:
        """Makes a function a row for each variant. Its documentation is the row's claim.

        It gets the setup's result and its own variant. A keyword that the setup also has selects
        among the setup's variants. `long` may be a function of all of them. Unless a row is
        `alone`, it must leave the machines fit for the next one, and must not need an earlier one.
        """

        def register(play: Callable[..., object]) -> Callable[..., object]:
            own = {key: values for key, values in variants.items() if key not in self.variants}
            shared = {key: variants.get(key, values) for key, values in self.variants.items()}
            for outer, inner in itertools.product(combinations(shared), combinations(own)):
                name = ".".join(map(str, [self.name, name_of(play), *(inner | outer).values()]))
                is_long = long(inner | outer) if callable(long) else long
                claim, bound = inspect.getdoc(play) or "", functools.partial(play, **inner)
                ROWS.append(Row(name, claim, self, outer, bound, is_long, alone))
            return play

        return register


def setup(
    *,
    packages: Sequence[str] = (),
    prepare: Callable[[], object] = lambda: None,
    heavy: bool = False,
    after: Callable[[Any], object] = lambda scene: None,
    **variants: Variants,
) -> Callable[[Callable[..., Scene]], Setup[Scene]]:
    """Makes a function a setup, which gets one value of each variant and builds machines.

    Debian's `packages` are installed and `prepare` is called beforehand, while downloads are
    possible. A `heavy` setup needs the processors for itself. `after` gets the setup's result at
    the end of each row, and makes the checks that they all share.
    """
    return lambda make: Setup(name_of(make), make, variants, packages, prepare, heavy, after)


def all_rows() -> list[Row]:
    package = importlib.import_module("rows")
    for module in pkgutil.walk_packages(package.__path__, "rows."):
        importlib.import_module(module.name)
    names = [row.name for row in ROWS]
    assert len(names) == len(set(names)), "two rows have one name"
    return ROWS
