"""The journal's types for front ends, which search it through `Facade.journal`."""

from shoal.node.journal.actions import requested_via
from shoal.node.journal.entry import Search

__all__ = ["Search", "requested_via"]
