"""What the generated program demands of a later version.

* Every public path exists, hidden ones included, and paths of one type still lead to one type.
* Every public field and variant exists, with its type.
* A closed struct or variant can be built and matched, and a closed enum matched exhaustively.
  A closed enum without fields keeps its discriminants.
* Every function and method can be called with its old arguments and has its old result. One that
  was `const` or safe still is.
* Constants, statics and aliases have their types.
* Every trait implementation exists, with its associated types. That includes `Send` and `Sync`.
* A trait can be implemented with its old items, and used with `dyn` if it could before.

It does not see behaviour, the values of constants, or which feature an item needs.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from surface import Export, Json, Surface, is_blanket, kind_of
from syntax import Generics, Inexpressible, Syntax

PRELUDE = """
use std::marker::PhantomData;
fn any<T>() -> T { loop {} }
fn type_of<T: ?Sized>(_: &T) -> PhantomData<T> { PhantomData }
"""

# The compiler implements these, and stable Rust cannot name them.
UNSTABLE_TRAITS = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone"}


@dataclass(frozen=True)
class Check:
    subject: str
    code: str
    # It names no type but its subject, so it must compile against the release.
    is_essential: bool = False


def checks_of(surface: Surface) -> tuple[list[Check], list[str]]:
    """All checks, and a line for each one that cannot be written."""
    writer = Writer(surface)
    for export in surface.exports:
        writer.export(export)
    for crate in surface.crates:
        for item in crate.items.values():
            if "impl" in item["inner"] and item["crate_id"] == 0 and not is_blanket(item):
                writer.implementation(Syntax(surface, crate), item["inner"]["impl"])
    return sorted(set(writer.checks), key=lambda one: (one.subject, one.code)), writer.left_out


class Writer:
    def __init__(self, surface: Surface) -> None:
        self.surface = surface
        self.checks: list[Check] = []
        self.left_out: list[str] = []

    def demand(self, subject: str, code: str) -> None:
        self.checks.append(Check(subject, code, is_essential=True))

    def attempt(self, subject: str, write: Callable[[], str]) -> None:
        try:
            self.checks.append(Check(subject, write()))
        except Inexpressible as why:
            self.left_out.append(f"{subject}: {why}")

    def export(self, export: Export) -> None:
        path, item = export.path, export.item
        self.demand(f"the path {path}", f"use {path} as _;")
        if not item:
            return
        syntax = Syntax(self.surface, export.crate)
        kind, inner = kind_of(item["inner"])
        first = self.surface.path_of(export.crate, item["id"])
        if kind == "function":
            self.attempt(f"the signature of {path}", partial(call, syntax, Generics(), path, inner))
        elif kind in ("constant", "static"):
            self.attempt(f"the type of {path}", partial(value, syntax, Generics(), path, inner))
        elif kind == "type_alias":
            self.attempt(f"the alias {path}", partial(alias, syntax, path, inner))
        elif kind == "trait":
            self.trait(syntax, path, inner)
        elif kind in ("struct", "enum"):
            generics = syntax.generics(inner["generics"])
            syntax = replace(syntax, this=path + generics.arguments)
            if path != first:
                same = f"let _: PhantomData<{first}{generics.arguments}> = type_of(x);"
                self.demand(f"{path} is {first}", inspect(syntax, generics, same))
            elif kind == "struct":
                self.record(syntax, generics, path, item)
            else:
                self.enum(syntax, generics, path, item)

    def record(self, syntax: Syntax, generics: Generics, path: str, item: Json) -> None:
        """A struct or a variant."""
        shape, fields, is_complete = fields_of(syntax, item)
        for field in fields:
            name, declared = field["name"], field["inner"]["struct_field"]
            bind = f"if let {path} {{ {name}: field, .. }} = x"
            self.demand(f"the field {path}.{name}", inspect(syntax, generics, bind + " {}"))
            typed = partial(typed_field, syntax, generics, bind, declared)
            self.attempt(f"the type of {path}.{name}", typed)
        if not is_complete or is_open(item):
            return
        pattern, built = (path + spell_fields(shape, fields, filler) for filler in ("_", "any()"))
        body = f"if let {pattern} = x {{}} let _: {syntax.this} = {built};"
        self.demand(f"{path} has exactly its fields", inspect(syntax, generics, body))

    def enum(self, syntax: Syntax, generics: Generics, path: str, item: Json) -> None:
        inner = item["inner"]["enum"]
        variants = [syntax.crate.items[key] for key in inner["variants"]]
        for variant in variants:
            name = f"{path}::{variant['name']}"
            body = f"if let {name} {{ .. }} = x {{}}"
            self.demand(f"the variant {name}", inspect(syntax, generics, body))
            self.record(syntax, generics, name, variant)
        if inner["has_stripped_variants"] or is_open(item):
            return
        arms = "".join(f"{path}::{one['name']} {{ .. }} => {{}} " for one in variants)
        body = f"match *x {{ {arms}}}"
        self.demand(f"{path} has exactly its variants", inspect(syntax, generics, body))
        if all(one["inner"]["variant"]["kind"] == "plain" and not is_open(one) for one in variants):
            number = -1
            for variant in variants:
                explicit = variant["inner"]["variant"]["discriminant"]
                number = int(explicit["value"]) if explicit else number + 1
                name = f"{path}::{variant['name']}"
                code = f"let [] = [(); ({name} as i128 != {number}) as usize];"
                self.demand(f"the discriminant of {name}", code)

    def trait(self, syntax: Syntax, path: str, inner: Json) -> None:
        generics = syntax.generics(inner["generics"])
        trait = path + generics.arguments
        members = [syntax.crate.items[key] for key in inner["items"]]
        syntax = replace(syntax, this="This", trait=trait)
        implementor = generics + Generics(others=((f"This: {trait}", "This"),))
        for member in members:
            self.member(syntax, implementor, f"<This as {trait}>", member)
        self.attempt(f"the supertraits of {path}", partial(supertraits, syntax, implementor, inner))
        self.attempt(f"{path} can be implemented", partial(implement, syntax, inner, members))
        if inner["is_dyn_compatible"]:
            types = [f"{one['name']} = ()" for one in members if "assoc_type" in one["inner"]]
            arguments = [*generics.lifetimes, *(name for _, name in generics.others), *types]
            dynamic = replace(syntax, this=f"dyn {path}<{', '.join(arguments)}>")
            self.attempt(f"dyn {path}", partial(inspect, dynamic, generics, ""))

    def implementation(self, syntax: Syntax, inner: Json) -> None:
        trait = inner["trait"]
        if inner["is_negative"] or trait and trait["path"] in UNSTABLE_TRAITS:
            return
        subject = inner["for"].get("resolved_path")
        if subject and not self.surface.path_of(syntax.crate, subject["id"]):
            return
        header = replace(syntax, elided="'header")
        try:
            syntax = replace(syntax, this=header.type(inner["for"]))
            header = replace(header, this=syntax.this)
            generics = header.generics(inner["generics"])
            named = header.path(trait) if trait else ""
        except Inexpressible as why:
            self.left_out.append(f"an impl of {trait['path'] if trait else 'methods'}: {why}")
            return
        generics = replace(
            generics, lifetimes=tuple(one for one in generics.lifetimes if one != "'_")
        )
        if "'header" in syntax.this + named:
            generics += Generics(lifetimes=("'header",))
        members = [syntax.crate.items[key] for key in inner["items"] if key in syntax.crate.items]
        if trait:
            check = partial(implements, header, generics, trait, members)
            self.attempt(f"{syntax.this} implements {named}", check)
            return
        for member in members:
            self.member(syntax, generics, f"<{syntax.this}>", member)

    def member(self, syntax: Syntax, generics: Generics, owner: str, item: Json) -> None:
        """A method or an associated constant."""
        kind, inner = kind_of(item["inner"])
        path = f"{owner}::{item['name']}"
        if kind == "assoc_type":
            self.attempt(f"the bounds of {path}", partial(bounded, syntax, generics, path, inner))
        elif kind == "function":
            self.attempt(f"the signature of {path}", partial(call, syntax, generics, path, inner))
        else:
            self.attempt(f"the type of {path}", partial(value, syntax, generics, path, inner))


def is_open(item: Json) -> bool:
    return "non_exhaustive" in item["attrs"]


def fields_of(syntax: Syntax, item: Json) -> tuple[str, list[Json], bool]:
    """The shape of a struct or variant, its public fields, and whether it has no others."""
    _, inner = kind_of(item["inner"])
    shape, body = kind_of(inner["kind"])
    if body is None:
        return "unit", [], True
    if shape == "tuple":
        keys = [key for key in body if key is not None]
        return "tuple", [syntax.crate.items[key] for key in keys], keys == body
    fields = [syntax.crate.items[key] for key in body["fields"]]
    return "named", fields, not body["has_stripped_fields"]


def spell_fields(shape: str, fields: list[Json], filler: str) -> str:
    if shape == "tuple":
        return f"({', '.join(filler for _ in fields)})"
    named = ", ".join(f"{field['name']}: {filler}" for field in fields)
    return f" {{ {named} }}" if shape == "named" else ""


def function(generics: Generics, parameters: str, body: str, name: str = "check") -> str:
    return f"fn {name}{generics.declaration}({parameters}){generics.where} {{ {body} }}"


def inspect(syntax: Syntax, generics: Generics, body: str) -> str:
    """A function in which `x` refers to a value of the type."""
    return function(generics, f"x: &({syntax.this})", body)


def has_type(syntax: Syntax, reference: str, declared: Json) -> str:
    # PhantomData prevents the coercions that a reference would allow.
    return f"let _: PhantomData<{syntax.type(declared)}> = type_of({reference});"


def typed_field(syntax: Syntax, generics: Generics, bind: str, declared: Json) -> str:
    return inspect(syntax, generics, f"{bind} {{ {has_type(syntax, 'field', declared)} }}")


def value(syntax: Syntax, generics: Generics, path: str, inner: Json) -> str:
    return function(generics, "", has_type(syntax, f"&{path}", inner["type"]))


def alias(syntax: Syntax, path: str, inner: Json) -> str:
    generics = syntax.generics(inner["generics"])
    syntax = replace(syntax, this=path + generics.arguments)
    return inspect(syntax, generics, has_type(syntax, "x", inner["type"]))


def signature(syntax: Syntax, generics: Generics, name: str, inner: Json) -> str:
    """The head of a function with the same signature, whose parameters are a0, a1 and so on."""
    inputs, output = inner["sig"]["inputs"], inner["sig"]["output"]
    parameters = [f"a{place}: {syntax.type(one)}" for place, (_, one) in enumerate(inputs)]
    if inputs and inputs[0][0] == "self":
        receiver = inputs[0][1].get("borrowed_ref")
        if syntax.this == "Self":
            parameters[0] = f"self: {syntax.type(inputs[0][1])}"
        elif receiver:
            # A result borrows from `&self`, which a free function has to spell out.
            lifetime = receiver["lifetime"] or "'this"
            generics += Generics(lifetimes=() if receiver["lifetime"] else (lifetime,))
            syntax = replace(syntax, elided=lifetime)
            parameters[0] = f"a0: {syntax.type(inputs[0][1])}"
    words = "".join(
        f"{one} " for one in ("const", "async", "unsafe") if inner["header"][f"is_{one}"]
    )
    result = f" -> {syntax.type(output)}" if output else ""
    return (
        f"{words}fn {name}{generics.declaration}({', '.join(parameters)}){result}{generics.where}"
    )


def call(syntax: Syntax, outer: Generics, path: str, inner: Json) -> str:
    own = syntax.generics(inner["generics"])
    arguments = ", ".join(f"a{place}" for place in range(len(inner["sig"]["inputs"])))
    body = f"{path}{own.turbofish}({arguments}){'.await' if inner['header']['is_async'] else ''}"
    try:
        return f"{signature(syntax, outer + own, 'check', inner)} {{ {body} }}"
    except Inexpressible:
        # A caller need not name the result.
        inner = inner | {"sig": inner["sig"] | {"output": None}}
        return f"{signature(syntax, outer + own, 'check', inner)} {{ {body}; }}"


def satisfies(generics: Generics, subject: str, bounds: str) -> str:
    needs = function(generics + Generics(predicates=(f"{subject}: {bounds}",)), "", "", "needs")
    return f"{needs} {function(generics, '', f'needs{generics.turbofish}();')}"


def implements(syntax: Syntax, generics: Generics, trait: Json, members: list[Json]) -> str:
    types = tuple(
        f"{one['name']} = {syntax.type(one['inner']['assoc_type']['type'])}"
        for one in members
        if "assoc_type" in one["inner"]
    )
    return satisfies(generics, syntax.this, syntax.path(trait, types))


def supertraits(syntax: Syntax, generics: Generics, inner: Json) -> str:
    return satisfies(generics, syntax.this, syntax.bounds(inner["bounds"]))


def bounded(syntax: Syntax, generics: Generics, path: str, inner: Json) -> str:
    return satisfies(generics, path, syntax.bounds(inner["bounds"]))


def implement(syntax: Syntax, inner: Json, members: list[Json]) -> str:
    """Implements a trait with its required items, for a type that is assumed to have the rest."""
    syntax = replace(syntax, this="Self")
    generics = syntax.generics(inner["generics"])
    own = Generics(others=(("Inner", "Inner"),))
    items = []
    for member in members:
        name, (kind, body) = member["name"], kind_of(member["inner"])
        if kind == "assoc_type":
            own += Generics(others=((f"The{name}: {syntax.bounds(body['bounds'])}", f"The{name}"),))
            items.append(f"type {name} = The{name};")
        elif kind == "assoc_const" and body["value"] is None:
            items.append(f"const {name}: {syntax.type(body['type'])} = panic!();")
        elif kind == "function" and not body["has_body"]:
            head = signature(syntax, syntax.generics(body["generics"]), name, body)
            items.append(f"{head} {{ loop {{}} }}")
    names = ", ".join(name for _, name in own.others)
    generics += own + Generics(predicates=(f"Self: {syntax.bounds(inner['bounds'])}",))
    head = f"impl{generics.declaration} {syntax.trait} for Own<{names}>{generics.where}"
    return f"struct Own<{names}>({names}); {head} {{ {' '.join(items)} }}"
