"""The public paths of several crates, read from rustdoc's JSON."""

import itertools
import json
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

# The crates whose paths keep working, except those in a module named `internal`.
SUPPORTED = ["scsi", "qlog", "quorum_core", "quorum_sim", "quorum"]

# The kind of an item and the path of its definition. Unlike an id, it is equal in all crates.
Definition = tuple[str, ...]

# Fields and variants are checked with their type, so their paths need no guess.
NAMED_IN_SIGNATURES = {"struct", "enum", "union", "trait", "type_alias"}


class Crate:
    """One file of rustdoc. Ids are valid only within it."""

    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_text())
        self.items: dict[int, Json] = {int(key): one for key, one in document["index"].items()}
        self.definitions: dict[int, Definition] = {
            int(key): (one["kind"], *one["path"]) for key, one in document["paths"].items()
        }
        self.root: Json = self.items[document["root"]]
        self.name: str = self.root["name"]


@dataclass(frozen=True)
class Export:
    """A public path. `item` is None if the path leads into a dependency."""

    path: str
    crate: Crate
    item: Json

    @property
    def is_internal(self) -> bool:
        *modules, name = self.path.split("::")
        is_module = bool(self.item) and "module" in self.item["inner"]
        return "internal" in modules or is_module and name == "internal"


def kind_of(value: Json) -> tuple[str, Json]:
    """Takes apart an enum of rustdoc, which is a string or an object with one key."""
    if isinstance(value, str):
        return value, None
    [(kind, inner)] = value.items()
    return kind, inner


class Surface:
    """Everything that a user of the supported crates can name."""

    def __init__(self, files: list[Path]) -> None:
        self.crates = [Crate(file) for file in files]
        self.defined = {
            definition: (crate, crate.items[key])
            for crate in self.crates
            for key, definition in crate.definitions.items()
            if key in crate.items and crate.items[key]["crate_id"] == 0
        }
        walks = {crate.name: list(self._walk(crate)) for crate in self.crates}
        self.exports = [one for name in SUPPORTED for one in walks[name] if not one.is_internal]
        # The items that any crate defines in an internal module or exports through one.
        self.internal: dict[Definition, Export] = {}
        for one in itertools.chain(*walks.values()):
            definition = one.item and one.crate.definitions.get(one.item["id"])
            if definition and (one.is_internal or "internal" in definition[:-1]):
                self.internal.setdefault(definition, one)
        # The first, and therefore shortest, path of each item, by its crate's name and its id.
        self.paths: dict[tuple[str, int], str] = {}
        for export in self.exports:
            if export.item:
                self.paths.setdefault((export.crate.name, export.item["id"]), export.path)
        # The public paths of the dependencies' items. The caller fills it in.
        self.foreign: dict[Definition, str] = {}

    def path_of(self, crate: Crate, key: int) -> str | None:
        """A public path of the item with this id, if it has one."""
        home, item = self._find(crate, key)
        if item:
            return self.paths.get((home.name, item["id"]))
        return self.foreign.get(crate.definitions.get(key, ()))

    def guess_foreign_paths(self) -> list[tuple[Definition, str]]:
        """Possible public paths of the dependencies' items that are mentioned, longest first."""
        mentioned = {
            crate.definitions[key]
            for crate in self.crates
            for item in crate.items.values()
            if not is_blanket(item)
            for key in mentioned_ids(item["inner"])
            if key in crate.definitions
        }
        guesses = []
        for definition in sorted(mentioned - self.defined.keys()):
            kind, home, *modules, name = definition
            if kind not in NAMED_IN_SIGNATURES:
                continue
            home = {"core": "std", "alloc": "std", "serde_core": "serde"}.get(home, home)
            for count in range(len(modules), -1, -1):
                for kept in itertools.combinations(modules, count):
                    guesses.append((definition, "::".join([home, *kept, name])))
        return guesses

    def _find(self, crate: Crate, key: int | None) -> tuple[Crate, Json]:
        """The item with this id, in the crate that defines it; None for a dependency's item."""
        if key in crate.items and crate.items[key]["crate_id"] == 0:
            return crate, crate.items[key]
        definition = () if key is None else crate.definitions.get(key, ())
        found = self.defined.get(definition)
        if not found and any(definition[1:2] == (one.name,) for one in self.crates):
            raise LookupError(f"{crate.name} refers to {definition}, which is not documented")
        return found or (crate, None)

    def _walk(self, start: Crate) -> Iterator[Export]:
        """All paths below a crate's root, breadth first. A cycle of modules is entered once."""
        queue = deque([(start.name, start, start.root, [start.root])])
        while queue:
            prefix, crate, module, above = queue.popleft()
            for name, home, item in self._members(crate, module):
                path = f"{prefix}::{name}"
                yield Export(path, home, item)
                if item and "module" in item["inner"] and not any(item is one for one in above):
                    queue.append((path, home, item, [*above, item]))

    def _members(self, crate: Crate, parent: Json) -> Iterator[tuple[str, Crate, Json]]:
        """The public names in a module or an enum, with re-exports resolved."""
        kind, inner = kind_of(parent["inner"])
        for key in inner["variants" if kind == "enum" else "items"]:
            item = crate.items[key]
            use = item["inner"].get("use")
            if not use:
                if item["name"]:
                    yield item["name"], crate, item
            elif use["is_glob"]:
                yield from self._members(*self._find(crate, use["id"]))
            elif use["name"] != "_":
                yield use["name"], *self._find(crate, use["id"])


def is_blanket(item: Json) -> bool:
    """Whether this is rustdoc's copy of an `impl<T> Trait for T` for one type."""
    return bool(item["inner"].get("impl", {}).get("blanket_impl"))


def mentioned_ids(value: Json) -> Iterator[int]:
    """The ids of all types and traits that a piece of JSON mentions."""
    if isinstance(value, dict):
        if "path" in value and "id" in value:
            yield value["id"]
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            yield from mentioned_ids(part)
