"""Finds the parts of a value that can grow, given its JSON Schema and a valid example."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from random import Random
from typing import Any, Final

Schema = Mapping[str, Any]

NUMBER: Final = "{n}"
"""In the strings of an example, this becomes the position of a list item, so that IDs differ."""
NESTED: Final = "<nested>"
"""A string with this prefix and a depth stands for nested lists, which are too deep for the encoders."""
COUNTS: Final = (30, 1_000, 4_000, 16_000)
"""Sizes to try before the largest that fits. The costliest input is often just below a limit, such as 1,024."""
LENGTHS: Final = (300, 1_300, 10_000)
KEYS_PER_ITEM: Final = 16

UNICODE_CLASSES: Final = ("(?i)", r"\pL")
PATTERNS: Final = (
    ("", "a?"), ("", "a{0,999}b"), ("[", "[:"), ("", "(a|"), ("(?i)", r"\W"), ("", "*a"), ("", "a,"), ("", "a."),
    ("", "1s"), ("", "1"), ("", " "), ("", "\x01"), ("", "\N{GRINNING FACE}"), ("", "%"), ("", "/"), ("", "\n"),
)  # fmt: skip
"""A prefix and a repeated unit, for regular expressions, wildcards, lists, names, durations, numbers and escaping."""
FILTERS: Final = (
    ("", "not "), ("", "("), ("Node == a", " or Node == a"), ("Node matches a", r" or Node matches `(?i)\PL\PL`"),
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Growth:
    """One way to enlarge one part of a value."""

    part: str
    shape: str
    build: Callable[[int], Any]
    """Returns the whole value, with that many units in the part."""
    sizes: tuple[int, ...] = COUNTS

    def inside(self, name: str, wrap: Callable[[Any], Any]) -> Growth:
        """Return the same growth for the container that `wrap` builds."""
        return Growth(f"{name}.{self.part}".rstrip("."), self.shape, lambda count: wrap(self.build(count)), self.sizes)


class Grower:
    """Enumerates growths. The generator chooses which of the `PATTERNS` each string gets."""

    def __init__(self, schemas: Mapping[str, Schema], examples: Mapping[str, Any], random: Random) -> None:
        self._schemas = schemas
        self._examples = examples
        self._random = random

    def example(self, schema: Schema) -> Any:
        """Return a small valid value."""
        name, schema = self._resolve(schema)
        if name in self._examples:
            return self._examples[name]
        if "enum" in schema:
            return schema["enum"][0]
        match schema.get("type"):
            case "object":
                return {key: self.example(schema["properties"][key]) for key in schema.get("required", ())}
            case "array":
                return []
            case "boolean":
                return False
            case "integer" | "number":
                return 1
        return f"web{NUMBER}"

    def growths(self, schema: Schema, value: Any) -> Iterator[Growth]:
        """Yield the growths of a value and of everything that it may contain."""
        _, schema = self._resolve(schema)
        if isinstance(value, dict):
            yield from self._of_object(schema, value)
        elif isinstance(value, list):
            yield from self._of_list(schema, value)
        elif isinstance(value, str):
            yield from self._of_string(schema)

    def _resolve(self, schema: Schema) -> tuple[str, Schema]:
        schema = schema.get("anyOf", [schema])[0]
        name = schema.get("$ref", "").rpartition("/")[2]
        return name, self._schemas.get(name, schema)

    def _of_string(self, schema: Schema) -> Iterator[Growth]:
        chosen = self._random.choice(PATTERNS)
        for prefix, unit in (("", "a"), UNICODE_CLASSES, chosen):
            yield _repeated(prefix, unit)
        if schema.get("format") == "filter":
            yield from (_repeated(prefix, unit, sizes=(30, 70, 250, 1_000)) for prefix, unit in FILTERS)
            yield Growth("", "matches", lambda count: "Node matches `(?i)" + r"\PL" * count + "`", (60, 330))

    def _of_list(self, schema: Schema, value: list[Any]) -> Iterator[Growth]:
        item_schema = schema.get("items", {})
        item = value[0] if value else self.example(item_schema)
        yield Growth("", "items", lambda count: [numbered(item, n) for n in range(count)])
        if isinstance(item, dict):
            wide = item | _keys(KEYS_PER_ITEM, 1)
            yield Growth("", "items with unknown keys", lambda count: [numbered(wide, n) for n in range(count)])
        if isinstance(item, str | dict):
            yield Growth("", "empty items", lambda count: [type(item)()] * count)
        for growth in self.growths(item_schema, item):
            yield growth.inside("0", lambda grown: [grown])

    def _of_object(self, schema: Schema, value: dict[str, Any]) -> Iterator[Growth]:
        properties: dict[str, Schema] = {name: {} for name in value} | schema.get("properties", {})
        entry_schema = schema.get("additionalProperties")
        entry = next(iter(value.values()), 1) if not schema else 1
        if isinstance(entry_schema, dict):
            properties["key"] = entry_schema
            entry = self.example(entry_schema)
        yield Growth("", "keys", lambda count: value | _keys(count, entry))
        yield Growth("", "key length", lambda count: value | {"k" * count: entry}, LENGTHS)
        yield Growth("", "nesting", lambda count: value | {"key": f"{NESTED}{count}"}, (200, 900))
        yield Growth("", "unknown list", lambda count: value | {"key": [[]] * count}, ())
        if isinstance(entry, str):
            yield Growth("", "keys with patterns", lambda count: value | _patterns(count))
        for name, part_schema in properties.items():
            part = value[name] if name in value else self.example(part_schema)
            for growth in self.growths(part_schema, part):
                yield growth.inside(name, _setter(value, name))


def numbered(value: Any, number: int) -> Any:
    """Replace `NUMBER` in a value's strings."""
    if isinstance(value, dict):
        return {key: numbered(item, number) for key, item in value.items()}
    return value.replace(NUMBER, str(number)) if isinstance(value, str) else value


def _setter(value: dict[str, Any], name: str) -> Callable[[Any], Any]:
    return lambda grown: value | {name: grown}


def _repeated(prefix: str, unit: str, sizes: tuple[int, ...] = LENGTHS) -> Growth:
    shape = f"{prefix}{unit}...".encode("unicode_escape").decode().replace("\\\\", "\\")
    return Growth("", shape, lambda count: prefix + unit * count, sizes)


def _keys(count: int, entry: Any) -> dict[str, Any]:
    return {f"key{number}": entry for number in range(count)}


def _patterns(count: int) -> dict[str, str]:
    """Return valid regular expressions that are slow to compile. They differ, so that no cache helps."""
    classes = r"\pL" * 30
    return {f"key{number}": f"(?i)[{classes}]|{number}" for number in range(count)}
