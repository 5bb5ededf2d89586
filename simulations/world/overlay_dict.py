"""A copy-on-write dict over a shared, read-only base.

It lets ten thousand simulated engines share one member list, each storing only its own changes.
"""

from collections.abc import Iterator, Mapping, MutableMapping, ValuesView
from itertools import chain
from typing import overload


class OverlayDict[K, V](MutableMapping[K, V]):
    """Behaves like a dict initialized from `base`, except that overwriting a base key moves it to the end."""

    __slots__ = ("_base", "_hidden", "_own")

    def __init__(self, base: Mapping[K, V]) -> None:
        """Start out equal to `base`, which must not change afterward."""
        self._base = base
        self._own: dict[K, V] = {}
        self._hidden: set[K] = set()
        """Keys of the base that were written or removed here."""

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V) -> V: ...
    @overload
    def get[D](self, key: K, /, default: D) -> V | D: ...

    def get[D](self, key: K, /, default: V | D | None = None) -> V | D | None:
        """Return a value or the default, without the exception that `Mapping.get` raises and catches."""
        if key in self._own:
            return self._own[key]
        return default if key in self._hidden else self._base.get(key, default)

    def __getitem__(self, key: K) -> V:
        if key in self._own:
            return self._own[key]
        if key in self._hidden:
            raise KeyError(key)
        return self._base[key]

    def __setitem__(self, key: K, value: V) -> None:
        self._own[key] = value
        if key in self._base:
            self._hidden.add(key)

    def __delitem__(self, key: K) -> None:
        if key in self._own:
            del self._own[key]
        elif key in self._base and key not in self._hidden:
            self._hidden.add(key)
        else:
            raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        return key in self._own or (key in self._base and key not in self._hidden)

    def values(self) -> ValuesView[V]:
        """Return a view of the values that iterates without looking up each key."""
        return _Values(self)

    def __len__(self) -> int:
        return len(self._base) - len(self._hidden) + len(self._own)

    def __iter__(self) -> Iterator[K]:
        if not self._hidden:
            return chain(self._base, self._own)
        return chain((key for key in self._base if key not in self._hidden), self._own)


class _Values[V](ValuesView[V]):
    __slots__ = ()
    _mapping: OverlayDict[object, V]

    def __iter__(self) -> Iterator[V]:
        base, hidden, own = self._mapping._base, self._mapping._hidden, self._mapping._own
        if not hidden:
            return chain(base.values(), own.values())
        return chain((value for key, value in base.items() if key not in hidden), own.values())
