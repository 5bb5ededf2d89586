"""Each product's log parser and command line."""

from pathlib import Path

import pytest

from shoal.benchmarks.compare.events import Observation, ObservedStatus
from shoal.benchmarks.compare.products.kinship import Kinship
from shoal.benchmarks.compare.products.product import NodeSpec, Product
from shoal.benchmarks.compare.products.serf import Serf
from shoal.benchmarks.compare.products.shoal import Shoal

SHOAL_LINE = (
    '{"time": "2026-11-21T11:32:05.452Z", "level": "warning", "event": "%s", "name": "n3", '
    '"id": "01M7YY15NW6PNM62S3S09WVAGS", "address": "127.0.0.1:17943", "incarnation": 1795260716739}'
)
LISTENING = '{"time": "2026-11-21T11:31:56.741Z", "level": "info", "event": "listening", "name": "n3"}'


@pytest.mark.parametrize(
    ("product", "line", "event"),
    [
        (Shoal(), SHOAL_LINE % "member-join", Observation(ObservedStatus.ALIVE, "n3")),
        (Shoal(), SHOAL_LINE % "member-restart", Observation(ObservedStatus.ALIVE, "n3")),
        (Shoal(), SHOAL_LINE % "member-alive", Observation(ObservedStatus.ALIVE, "n3")),
        (Shoal(), SHOAL_LINE % "member-suspect", Observation(ObservedStatus.SUSPECT, "n3")),
        (Shoal(), SHOAL_LINE % "member-failed", Observation(ObservedStatus.FAILED, "n3")),
        (Shoal(), SHOAL_LINE % "member-leave", Observation(ObservedStatus.LEFT, "n3")),
        (Shoal(), SHOAL_LINE % "member-update", None),
        (Shoal(), (SHOAL_LINE % "member-failed")[:-5], None),
        (Shoal(), LISTENING, None),
        (
            Serf(),
            "    2026/11/21 11:26:52 [INFO] serf: EventMemberJoin: n3 127.0.0.1",
            Observation(ObservedStatus.ALIVE, "n3"),
        ),
        (
            Serf(),
            "    2026/11/21 11:26:56 [INFO] memberlist: Suspect n3 has failed, no acks received",
            Observation(ObservedStatus.SUSPECT, "n3"),
        ),
        (
            Serf(),
            "    2026/11/21 11:27:00 [INFO] serf: EventMemberFailed: n3 127.0.0.1",
            Observation(ObservedStatus.FAILED, "n3"),
        ),
        (
            Serf(),
            "    2026/11/21 11:27:08 [INFO] serf: EventMemberLeave: n2 127.0.0.1",
            Observation(ObservedStatus.LEFT, "n2"),
        ),
        (Serf(), "    2026/11/21 11:26:52 [INFO] agent: Received event: member-join", None),
        (
            Serf(),
            "    2026/11/21 11:27:00 [INFO] memberlist: Marking n3 as failed, suspect timeout reached "
            "(0 peer confirmations)",
            None,
        ),
        (Kinship(), "member alive n3", Observation(ObservedStatus.ALIVE, "n3")),
        (Kinship(), "member suspect n3", Observation(ObservedStatus.SUSPECT, "n3")),
        (Kinship(), "member failed n3", Observation(ObservedStatus.FAILED, "n3")),
        (Kinship(), "member left n3", Observation(ObservedStatus.LEFT, "n3")),
        (Kinship(), "member alive", None),
        (Kinship(), "Traceback (most recent call last):", None),
    ],
)
def test_parse_returns_the_observations_of_recorded_lines(
    product: Product, line: str, event: Observation | None
) -> None:
    """A line about another node is parsed, any other is ignored."""
    assert product.parse(line) == event


def _seat(tmp_path: Path, number: int, key: bytes = b"k" * 32) -> NodeSpec:
    return NodeSpec(number, 7000 + number, 8000 + number, 7001, tmp_path, key)


def test_shoal_serves_http_on_odd_nodes_only(tmp_path: Path) -> None:
    """This lets one cluster measure nodes with and without HTTP."""
    first, second = (Shoal().command(_seat(tmp_path, number)) for number in (1, 2))
    assert first[first.index("--http") + 1] == "127.0.0.1:8001"
    assert second[second.index("--http") + 1] == "off"
    assert "--join" not in first
    assert second[second.index("--join") + 1] == "127.0.0.1:7001"
    assert [Shoal().has_http(number) for number in (1, 2, 3)] == [True, False, True]


def test_serf_is_encrypted_unless_it_has_no_key(tmp_path: Path) -> None:
    assert any(word.startswith("-encrypt=a2tra2") for word in Serf().command(_seat(tmp_path, 2)))
    assert not any(word.startswith("-encrypt") for word in Serf().command(_seat(tmp_path, 2, b"")))
    assert "-retry-join=127.0.0.1:7001" in Serf().command(_seat(tmp_path, 2))
    assert not any(word.startswith("-retry-join") for word in Serf().command(_seat(tmp_path, 1)))


def test_kinship_is_encrypted_unless_it_has_no_key(tmp_path: Path) -> None:
    """Kinship's nodes run `kinship_node`, whose argument is the key, or `plain`."""
    assert Kinship().command(_seat(tmp_path, 2))[-4:] == ["n2", "127.0.0.1:7002", "6b" * 32, "127.0.0.1:7001"]
    assert Kinship().command(_seat(tmp_path, 1, b""))[-3:] == ["n1", "127.0.0.1:7001", "plain"]


def test_missing_peer_has_installation_advice(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("shoal.benchmarks.compare.products.serf.PROGRAM", tmp_path / "serf")
    monkeypatch.setattr("shoal.benchmarks.compare.products.kinship.FOLDER", tmp_path)
    monkeypatch.setattr("shoal.benchmarks.compare.products.kinship.find_spec", lambda _: None)
    for peer in (Serf(), Kinship()):
        assert "make peers" in peer.why_not()
