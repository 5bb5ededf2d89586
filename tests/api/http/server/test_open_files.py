"""How many connections the limit of open files allows."""

import resource

import pytest

from shoal.api.http.server.connection_limit import OTHER_FILES, allowed_connections

INFINITY = resource.RLIM_INFINITY


class FakeLimit:
    """A limit of open files that records its changes."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, soft: int, hard: int, refuses: bool = False) -> None:
        self.limit = (soft, hard)
        self._refuses = refuses
        monkeypatch.setattr(resource, "getrlimit", lambda _: self.limit)
        monkeypatch.setattr(resource, "setrlimit", self._set)

    def _set(self, which: int, limit: tuple[int, int]) -> None:
        assert which == resource.RLIMIT_NOFILE
        if self._refuses:
            raise ValueError("no")
        self.limit = limit


@pytest.mark.parametrize(
    ("soft", "hard", "room", "soft_after"),
    [
        (1_024, 524_288, 2_560, 2_560 + OTHER_FILES),
        (1_024, INFINITY, 2_560, 2_560 + OTHER_FILES),
        (20_000, 20_000, 2_560, 20_000),
        (INFINITY, INFINITY, 2_560, INFINITY),
        (1_024, 2_048, 2_048 - OTHER_FILES, 2_048),
        (1_024, 1_024, 256, 1_024),
        (256, 256, 256, 256),
    ],
)
def test_open_file_limit_is_raised(
    monkeypatch: pytest.MonkeyPatch, soft: int, hard: int, room: int, soft_after: int
) -> None:
    """The process raises its own limit as far as needed and allowed, and the result is the number of connections."""
    limit = FakeLimit(monkeypatch, soft, hard)
    assert allowed_connections(2_560, 512) == room
    assert limit.limit == (soft_after, hard)


def test_connections_fit_any_open_file_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """A listener whose connections fit under every limit changes nothing."""
    limit = FakeLimit(monkeypatch, 1_024, 4_096)
    assert allowed_connections(512, 512) == 512
    assert limit.limit == (1_024, 4_096)


def test_connections_fit_a_limit_that_cannot_be_raised(monkeypatch: pytest.MonkeyPatch) -> None:
    """A limit that cannot be raised counts as it is."""
    FakeLimit(monkeypatch, 2_048, INFINITY, refuses=True)
    assert allowed_connections(2_560, 512) == 2_048 - OTHER_FILES
