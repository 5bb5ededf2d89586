"""Programs pass the values that they get to `dataclasses.replace` and `asdict`, which do not know msgspec's structs."""

import dataclasses
import typing

import msgspec
import pytest

import shoal
from shoal import blocking
from shoal.node.cluster.attempt import Attempt
from shoal.node.config.handler_spec import HandlerSpec
from shoal.node.events.event import ChangeBatch

EXPORTED = [getattr(module, name) for module in (shoal, blocking) for name in module.__all__]
NOT_EXPORTED = [Attempt, ChangeBatch, HandlerSpec]
"""From `join`, `changes` and `Config.handlers`."""
VALUES = [one for one in EXPORTED if isinstance(one, type)] + NOT_EXPORTED


def list_structs(root):
    """Return the structs among a type and the types of its fields, at any depth."""
    found = [root]
    for kind in found:
        fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
        inner = [*typing.get_args(kind), *(field.type for field in fields)]
        found.extend(one for one in inner if one not in found)
    return [kind for kind in found if isinstance(kind, msgspec.StructMeta)]


@pytest.mark.parametrize("kind", VALUES, ids=lambda kind: kind.__name__)
def test_public_value_contains_no_struct(kind):
    assert list_structs(kind) == []
