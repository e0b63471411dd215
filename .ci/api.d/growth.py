"""The rules for items that no release has.

* Every new supported path, field, variant, method and trait implementation is an addition.
* A new enum, and a new struct with public fields, is `#[non_exhaustive]`.
* No supported signature names an internal item, and no supported path leads to one.
* An internal enum is exhaustive, so that the compiler finds every match that lacks a variant.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from checks import UNSTABLE_TRAITS, fields_of, is_open
from surface import Crate, Json, Surface, is_blanket, kind_of, mentioned_ids
from syntax import Syntax


@dataclass(frozen=True)
class Entry:
    """A supported item. A member has one name for each path of its type, the shortest first."""

    names: list[str]
    crate: Crate
    item: Json


class Inventory:
    """All supported items of one version."""

    def __init__(self, surface: Surface) -> None:
        self.surface = surface
        self.entries = [Entry([one.path], one.crate, one.item) for one in surface.exports]
        self.types: dict[tuple[str, int], Entry] = {}
        for one in surface.exports:
            if one.item and one.item["inner"].keys() & {"struct", "enum", "trait"}:
                entry = Entry([], one.crate, one.item)
                entry = self.types.setdefault((one.crate.name, one.item["id"]), entry)
                entry.names.append(one.path)
        for entry in self.types.values():
            for suffix, member in self._members(entry.crate, entry.item):
                names = [name + suffix for name in entry.names]
                self.entries.append(Entry(names, entry.crate, member))

    def additions(self, released: set[str]) -> set[str]:
        return {entry.names[0] for entry in self.entries if released.isdisjoint(entry.names)}

    def violations(self, released: set[str]) -> list[str]:
        found = set()
        for entry in self.entries:
            if entry.item:
                keys = [entry.item["id"], *mentioned_ids(entry.item["inner"])]
                for path in self._internal_paths(entry.crate, keys):
                    found.add(f"LEAKED: {entry.names[0]} names {path}: make it internal too")
        for entry in self.types.values():
            if released.isdisjoint(entry.names) and self._is_closed(entry):
                found.add(f"CLOSED: {entry.names[0]} could never grow: add #[non_exhaustive]")
        for export in self.surface.internal.values():
            if "enum" in export.item["inner"] and is_open(export.item):
                found.add(f"OPEN: {export.path} is internal: remove #[non_exhaustive]")
        return sorted(found)

    def _is_closed(self, entry: Entry) -> bool:
        kind, _ = kind_of(entry.item["inner"])
        has_fields = kind == "struct" and bool(self._fields(entry.crate, entry.item))
        return (kind == "enum" or has_fields) and not is_open(entry.item)

    def _fields(self, crate: Crate, item: Json) -> list[Json]:
        return fields_of(Syntax(self.surface, crate), item)[1]

    def _internal_paths(self, crate: Crate, keys: list[int]) -> list[str]:
        found = (self.surface.internal.get(crate.definitions.get(key, ())) for key in keys)
        return [export.path for export in found if export]

    def _members(self, crate: Crate, item: Json) -> Iterator[tuple[str, Json]]:
        """Everything that belongs to an item, each with the suffix of its name."""
        kind, inner = kind_of(item["inner"])
        if kind in ("struct", "variant"):
            yield from ((f".{field['name']}", field) for field in self._fields(crate, item))
        for key in inner.get("variants", []) + inner.get("items", []):
            member = crate.items.get(key)
            # The trait decides which methods its implementations have.
            if member and (not inner.get("trait") or "assoc_type" in member["inner"]):
                name = f"::{member['name']}"
                yield name, member
                yield from ((name + more, one) for more, one in self._members(crate, member))
        for key in inner.get("impls", []):
            block = crate.items.get(key)
            if block and (suffix := self._impl_suffix(crate, block)) is not None:
                yield suffix, block
                yield from ((suffix + more, one) for more, one in self._members(crate, block))

    def _impl_suffix(self, crate: Crate, block: Json) -> str | None:
        """None for a block that is implied, or that only code with an internal item can use."""
        inner = block["inner"]["impl"]
        if not inner["trait"]:
            return ""
        if is_blanket(block) or inner["is_synthetic"] or inner["trait"]["path"] in UNSTABLE_TRAITS:
            return None
        if self._internal_paths(crate, list(mentioned_ids([inner["trait"], inner["for"]]))):
            return None
        definitions = (crate.definitions.get(key, ("_",)) for key in mentioned_ids(inner["trait"]))
        trait, *arguments = (definition[-1] for definition in definitions)
        return f" as {trait}<{', '.join(arguments)}>" if arguments else f" as {trait}"
