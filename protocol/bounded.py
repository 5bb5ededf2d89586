"""Growth with a limit: dicts that evict their oldest entry or drop empty groups, and delays that double."""


def put_bounded[K, V](entries: dict[K, V], key: K, value: V, size_max: int, *, refresh: bool = False) -> None:
    """Store an entry, and evict the oldest if there are too many. An existing key keeps its age unless `refresh`.

    Use an OrderedDict if evictions are frequent: a plain dict scans its deleted slots to find the oldest entry.
    """
    if refresh:
        entries.pop(key, None)
    entries[key] = value
    if len(entries) > size_max:
        del entries[next(iter(entries))]


def discard_from[K, V](groups: dict[K, dict[V, None]], key: K, value: V) -> None:
    """Remove a value from its group, and the group once it is empty."""
    del groups[key][value]
    if not groups[key]:
        del groups[key]


def back_off(delay: float, longest: float, doublings: int = 1) -> float:
    """Return a delay doubled some number of times, but no more than `longest`."""
    return min(delay * 2.0 ** min(doublings, 64), longest)  # a larger power could overflow
