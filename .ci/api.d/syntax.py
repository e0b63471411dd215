"""Writes rustdoc's types, bounds and generics as Rust source that is valid outside their crate."""

from dataclasses import dataclass, replace

from surface import Crate, Json, Surface, kind_of


class Inexpressible(Exception):
    """No user can write this, such as a type without a public path."""


@dataclass(frozen=True)
class Generics:
    """The generic parameters of a generated item."""

    lifetimes: tuple[str, ...] = ()
    # Types and constants: the declaration and the name of each.
    others: tuple[tuple[str, str], ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, more: "Generics") -> "Generics":
        return Generics(
            self.lifetimes + more.lifetimes,
            self.others + more.others,
            self.predicates + more.predicates,
        )

    @property
    def declaration(self) -> str:
        return _angled([*self.lifetimes, *(declared for declared, _ in self.others)])

    @property
    def arguments(self) -> str:
        return _angled([*self.lifetimes, *(name for _, name in self.others)])

    @property
    def turbofish(self) -> str:
        return "::" + _angled([name for _, name in self.others]) if self.others else ""

    @property
    def where(self) -> str:
        return f" where {', '.join(self.predicates)}" if self.predicates else ""


@dataclass(frozen=True)
class Syntax:
    """The context in which a type is written."""

    surface: Surface
    crate: Crate
    # What stands for `Self`.
    this: str = "Self"
    # What stands for an elided lifetime, where the rules of elision would choose another one.
    elided: str | None = None
    # The trait in which `Self::Name` is looked up.
    trait: str | None = None

    def type(self, value: Json) -> str:
        kind, inner = kind_of(value)
        match kind:
            case "primitive":
                return "!" if inner == "never" else str(inner)
            case "generic":
                return self.this if inner == "Self" else str(inner)
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({''.join(self.type(part) + ',' for part in inner)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                mutable = "mut " if inner["is_mutable"] else ""
                return f"&{self._lifetime(inner['lifetime'])} {mutable}{self.type(inner['type'])}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "impl_trait":
                return f"(impl {self.bounds(inner)})"
            case "dyn_trait":
                parts = [self._trait_bound(one) for one in inner["traits"]]
                parts += [self._lifetime(inner["lifetime"])] if inner["lifetime"] else []
                return f"(dyn {' + '.join(parts)})"
            case "function_pointer":
                signature = inner["sig"]
                inputs = [one for _, one in signature["inputs"]]
                arrow = self._arrow(inputs, signature["output"])
                return f"{_binder(inner['generic_params'])}fn{arrow}"
            case "qualified_path":
                trait = inner["trait"]
                is_own = self.trait and inner["self_type"] == {"generic": "Self"}
                if trait and not (is_own and not trait["path"]):
                    named = f" as {self.path(trait)}"
                else:
                    named = f" as {self.trait}" if is_own else ""
                return f"<{self.type(inner['self_type'])}{named}>::{inner['name']}"
        raise Inexpressible(f"a type of the kind {kind}")

    def path(self, path: Json, constraints: tuple[str, ...] = ()) -> str:
        name = self.surface.path_of(self.crate, path["id"])
        if name is None:
            raise Inexpressible(f"{path['path']} has no public path")
        if not path["args"]:
            return name + _angled(list(constraints))
        kind, inner = kind_of(path["args"])
        if kind == "parenthesized":
            return name + self._arrow(inner["inputs"], inner["output"])
        arguments = [self._argument(one) for one in inner["args"]]
        arguments += [self._constraint(one) for one in inner["constraints"]]
        return name + _angled([*arguments, *constraints])

    def bounds(self, bounds: Json) -> str:
        return " + ".join(self._bound(bound) for bound in bounds)

    def generics(self, generics: Json) -> Generics:
        lifetimes, others, predicates = [], [], []
        for parameter in generics["params"]:
            name, (kind, inner) = parameter["name"], kind_of(parameter["kind"])
            if kind == "lifetime":
                lifetimes.append(name)
                predicates += [f"{name}: {longer}" for longer in inner["outlives"]]
            elif kind == "const":
                others.append((f"const {name}: {self.type(inner['type'])}", name))
            elif not inner["is_synthetic"]:
                others.append((f"{name}: {self.bounds(inner['bounds'])}", name))
        for predicate in generics["where_predicates"]:
            kind, inner = kind_of(predicate)
            if kind == "lifetime_predicate":
                predicates.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
            else:
                subject = _binder(inner["generic_params"]) + self.type(inner["type"])
                predicates.append(f"{subject}: {self.bounds(inner['bounds'])}")
        return Generics(tuple(lifetimes), tuple(others), tuple(predicates))

    def _lifetime(self, name: str | None) -> str:
        return name if name and name != "'_" else self.elided or "'_"

    def _arrow(self, inputs: Json, output: Json) -> str:
        # A function type has its own scope of elision.
        inner = replace(self, elided=None)
        result = f" -> {inner.type(output)}" if output else ""
        return f"({', '.join(inner.type(one) for one in inputs)}){result}"

    def _argument(self, argument: Json) -> str:
        kind, inner = kind_of(argument)
        if kind == "lifetime":
            return self._lifetime(inner)
        return self.type(inner) if kind == "type" else str(inner["expr"])

    def _constraint(self, constraint: Json) -> str:
        kind, inner = kind_of(constraint["binding"])
        if kind == "equality":
            return f"{constraint['name']} = {self.type(inner['type'])}"
        return f"{constraint['name']}: {self.bounds(inner)}"

    def _bound(self, bound: Json) -> str:
        kind, inner = kind_of(bound)
        if kind == "outlives":
            return self._lifetime(inner)
        if kind == "use":
            captured = (kind_of(one) for one in inner)
            names = (self._lifetime(name) if of == "lifetime" else name for of, name in captured)
            return f"use<{', '.join(names)}>"
        return ("?" if inner["modifier"] == "maybe" else "") + self._trait_bound(inner)

    def _trait_bound(self, bound: Json) -> str:
        return _binder(bound["generic_params"]) + self.path(bound["trait"])


def _angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def _binder(parameters: Json) -> str:
    return f"for{_angled([one['name'] for one in parameters])} " if parameters else ""
