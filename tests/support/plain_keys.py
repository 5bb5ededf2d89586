"""Registers external nodes under plain keys, as they are in the stored data of releases up to 0.12.0."""

from contextlib import contextmanager
from unittest.mock import patch

from shoal.node.services.external.entries import ExternalEntries
from shoal.protocol.catalog.external import ExternalKey, Part
from shoal.protocol.characters import fold_name


@contextmanager
def plain_keys():
    """Give plain keys to the nodes that are first registered in this block."""
    with patch.object(ExternalEntries, "unused_key", lambda _, name, __: ExternalKey(fold_name(name), Part.NODE)):
        yield
