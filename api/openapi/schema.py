"""JSON Schemas for types, with each field described by the docstring that follows it in the source."""

import ast
import inspect
import sys
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from types import get_original_bases
from typing import Any, Final, get_args, get_type_hints

import msgspec

REFERENCE: Final = "#/components/schemas/"

Schema = dict[str, Any]

_kept: set[type] = set()
"""The classes whose source has been read."""


def build_schemas(types: Iterable[Any]) -> tuple[list[Schema], dict[str, Schema]]:
    """Return a schema for each type, and the components that they refer to by name."""
    types = list(types)
    schemas, components = msgspec.json.schema_components(types, ref_template=f"{REFERENCE}{{name}}")
    classes: dict[str, type] = {}
    for one in types:
        _collect(one, classes)
    for name, component in components.items():
        if "properties" in component:
            _describe(component, _field_docs(classes[name].__module__, name))
    return list(schemas), dict(sorted(components.items()))


def keep_sources(types: Iterable[Any]) -> None:
    """Read the source files that `build_schemas` needs for some types. Parsing them takes far longer, and can wait."""
    pending = list(types)
    while pending:
        type_ = pending.pop()
        if not isinstance(type_, type):
            pending += get_args(type_)
        elif type_.__module__.startswith("shoal.") and type_ not in _kept:
            _kept.add(type_)
            _source_of(type_.__module__)
            pending += (*get_original_bases(type_), *type_.__annotations__.values())


def describe_type(schema: Schema) -> Iterator[tuple[str, str]]:
    """Describe a schema in words. Each piece is paired with the component that it links to, or an empty string."""
    if "$ref" in schema:
        name = str(schema["$ref"]).removeprefix(REFERENCE)
        yield name, name
        return
    choices = schema.get("anyOf") or [{"const": value} for value in schema.get("enum", ())]
    for number, choice in enumerate(choices):
        if number:
            yield " or ", ""
        yield from describe_type(choice)
    if choices:
        return
    if "const" in schema:
        yield str(schema["const"]), ""
        return
    yield _plain_type(schema), ""
    inner = schema.get("items") or schema.get("additionalProperties")
    if isinstance(inner, dict) and inner:
        yield " of ", ""
        yield from describe_type(inner)


def _plain_type(schema: Schema) -> str:
    if schema.get("format") == "date-time":
        return "time"
    kind = str(schema.get("type", "anything"))
    return {"array": "list", "integer": "whole number", "string": str(schema.get("contentEncoding", "text"))}.get(
        kind, kind
    )


def _describe(component: Schema, docs: Mapping[str, str]) -> None:
    """Put fields into the order of the source, and add their descriptions."""
    fields = component["properties"]
    component["properties"] = {
        name: fields[name] | ({"description": text} if text else {}) for name, text in docs.items() if name in fields
    }


def _collect(type_: Any, classes: dict[str, type]) -> None:
    """Add every annotated class that is reachable from a type to `classes`."""
    for part in get_args(type_):
        _collect(part, classes)
    if isinstance(type_, type) and getattr(type_, "__annotations__", None) and type_.__name__ not in classes:
        classes[type_.__name__] = type_
        for hint in get_type_hints(type_, include_extras=True).values():
            _collect(hint, classes)


def _field_docs(module: str, name: str) -> dict[str, str]:
    """Return the fields of a class, those of its bases first, each with its docstring."""
    known = _classes_of(module)
    found = known.get(name)
    if found is None:
        home = getattr(getattr(sys.modules[module], name, None), "__module__", module)
        return _field_docs(home, name) if home != module and home.startswith("shoal.") else {}
    inherited = [base.id for base in found.bases if isinstance(base, ast.Name)]
    fields: dict[str, str] = {}
    for base in inherited:
        fields |= _field_docs(module, base)
    return fields | dict(_fields(found))


def _fields(class_: ast.ClassDef) -> Iterator[tuple[str, str]]:
    for statement, following in zip(class_.body, [*class_.body[1:], None], strict=True):
        if isinstance(statement, ast.AnnAssign) and isinstance(statement.target, ast.Name):
            match following:
                case ast.Expr(value=ast.Constant(value=str(text))):
                    yield statement.target.id, " ".join(text.split())
                case _:
                    yield statement.target.id, ""


@cache
def _classes_of(module: str) -> dict[str, ast.ClassDef]:
    tree = ast.parse(_source_of(module))
    return {one.name: one for one in tree.body if isinstance(one, ast.ClassDef)}


@cache
def _source_of(module: str) -> bytes:
    return Path(inspect.getfile(sys.modules[module])).read_bytes()
