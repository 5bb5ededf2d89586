"""Record the fields of a release's responses: `python tests/compatibility/response_fields.py CHECKOUT FILE`.

`released/VERSION-responses.json` maps each response type of the native API to the paths of its fields. A
nested field has a path such as `members.name`, so that replacing a nested type cannot hide a new required field. An
optional field is listed with a question mark, and one that can be null is listed again, as `members.rtt_s=null`.

This file imports nothing from its own tree, so that it can load any other.
"""

import json
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from types import ModuleType, NoneType
from typing import Any, get_args, get_type_hints, is_typeddict

NULL = "=null"


def field_paths(kind: Any, prefix: str = "") -> Iterator[str]:
    """Yield the path of every field in a type, looking inside lists, mappings and unions."""
    if not is_typeddict(kind):
        if kind is NoneType:
            yield prefix.removesuffix(".") + NULL
        for argument in get_args(kind):
            yield from field_paths(argument, prefix)
        return
    for name, inner in get_type_hints(kind).items():
        path = prefix + name
        yield path if name in kind.__required_keys__ else f"{path}?"
        yield from field_paths(inner, f"{path}.")


def describe(answers: ModuleType) -> dict[str, str]:
    """Return the field paths of each response type in a module, separated by spaces."""
    kinds = {name: kind for name, kind in vars(answers).items() if is_typeddict(kind)}
    return {name: " ".join(dict.fromkeys(field_paths(kind))) for name, kind in kinds.items()}


def main() -> None:
    """Write the response fields of the checkout to the file."""
    checkout, file = sys.argv[1:]
    sys.path[0] = str(Path(checkout).resolve())
    answers = import_module("shoal.api.native.answers")
    if not Path(answers.__file__).is_relative_to(sys.path[0]):
        raise SystemExit(f"{checkout} is not a checkout of Shoal")
    text = json.dumps(describe(answers), indent=0, sort_keys=True)
    Path(file).write_text(text + "\n")


if __name__ == "__main__":
    main()
