"""Sentences of Consul that clients and their tests depend on."""

from typing import Final
from uuid import UUID

from shoal.api.http.responses import Problem
from shoal.protocol.catalog.external import UUID_LENGTH

SERVICE_ID_MISSING: Final = "Missing service ID"
ENABLE_MISSING: Final = "Missing value for enable"
NODE_NAME_MISSING: Final = "Missing node name"
STATE_MISSING: Final = "Missing check state"
CONFLICTING: Final = "Cannot specify ?stale with ?consistent, conflicting semantics."
NO_PATH: Final = "No path to datacenter"
QUERY_BAD: Final = "Failed to decode query: invalid URL escape {}"


def uuid_failure(text: str) -> str:
    """Return the error of a Consul's database for an id that is no UUID; empty: it is one."""
    if len(text) != UUID_LENGTH:
        return f"index error: UUID must be {UUID_LENGTH} characters"
    try:
        UUID(text)
    except ValueError:
        return "index error: Invalid UUID"
    return ""


def failed(sentence: str) -> Problem:
    """Return a refusal as a Consul's for an error of its handler: 500 with the text."""
    return Problem(500, "FAILED", sentence)
