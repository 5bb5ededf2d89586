"""The encoding of one user event within its sender's byte stream. `segment` describes how the stream is cut."""

from dataclasses import dataclass

EVENT_NAME_LENGTH_MAX = 255
EVENT_PAYLOAD_SIZE_MAX = 8_192
EVENT_FILTER_SIZE_MAX = 4_096
"""The encoded size of a filter, in bytes."""


@dataclass(frozen=True, slots=True)
class EventFilter:
    """Selects the members that show an event to their readers. Every condition that is not empty must match.

    Each receiver's node layer evaluates it. The engine only carries it.
    """

    nodes: tuple[str, ...] = ()
    """Member names."""
    tags: tuple[tuple[str, str], ...] = ()
    """Pairs of a tag's key and a regular expression for its value."""
    node: str = ""
    """A regular expression for the member's name."""
    service: str = ""
    """A regular expression for the name of one of the member's services."""
    service_tag: str = ""
    """A regular expression for a tag of that service."""


NO_FILTER = EventFilter()
