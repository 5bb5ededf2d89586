"""kinship's metadata, stored as a member's tags."""

from collections.abc import Mapping

from shoal.node.cluster.tags import RESERVED_TAGS

TAG_BY_KEY = {key: f"kinship.{key}" for key in RESERVED_TAGS}
"""Shoal reserves `region` and `dc`, which are ordinary keys in kinship."""
KEY_BY_TAG = {tag: key for key, tag in TAG_BY_KEY.items()}


def to_tags(meta: Mapping[str, str]) -> dict[str, str]:
    """Return the tags that carry some metadata."""
    return {TAG_BY_KEY.get(key, key): value for key, value in meta.items()}


def from_tags(tags: Mapping[str, str]) -> Mapping[str, str]:
    """Return the metadata in a member's tags, read-only."""
    return frozendict({KEY_BY_TAG.get(tag, tag): value for tag, value in tags.items()})


def read_meta(meta: object) -> dict[str, str]:
    """Return a copy of a program's metadata.

    Raises:
        ValueError: it is not a mapping of strings, or a key is empty.
    """
    if not isinstance(meta, Mapping) or not all(isinstance(text, str) for item in meta.items() for text in item):
        raise ValueError("expected a mapping from strings to strings")
    if "" in meta:
        raise ValueError("a metadata key cannot be empty")
    return dict(meta)


def encoded_size(meta: Mapping[str, str]) -> int:
    """Return the size that counts against `max_meta_bytes`: each string with its length as a varint."""
    sizes = [len(text.encode()) for item in meta.items() for text in item]
    return sum(size + max(1, (size.bit_length() + 6) // 7) for size in sizes)
