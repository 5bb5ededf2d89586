"""A pattern of an event or a query must match a whole value, with and without RE2."""

import sys

import pytest

from shoal.node.messaging.values import QuerySummary
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from tests.api.memory_node import MemoryNode


@pytest.fixture(params=["re2", "builtin"])
async def node(request, monkeypatch):
    if request.param == "builtin":
        monkeypatch.setitem(sys.modules, "re2", None)
    node = MemoryNode()
    node.services.add_service(Service("id-1", "webcache", ("preprod",)))
    return node


@pytest.mark.parametrize(
    ("filter", "is_selected"),
    [
        ({"service": "web"}, False),
        ({"service": "cache"}, False),
        ({"service": "web|cache"}, False),
        ({"service": "db|webcache"}, True),
        ({"service": "web.*"}, True),
        ({"service": "^webcache$"}, True),
        ({"service": "(?i)WEB|CACHE"}, False),
        ({"service": "(?i)DB|WEBCACHE"}, True),
        ({"service": "id"}, False),
        ({"service": "id-1"}, True),
        ({"service": "webcache", "service_tag": "prod"}, False),
        ({"service": "webcache", "service_tag": "(pre)?prod"}, True),
        ({"node": "n"}, False),
        ({"node": r"n\d"}, True),
        ({"tags": {"rack": "1"}}, False),
        ({"tags": {"rack": "r1"}}, True),
        ({"tags": {"rack": ""}}, False),
        ({"tags": {"missing": ""}}, True),
    ],
    ids=str,
)
async def test_event_selects_whole_values(node, filter, is_selected):
    await node.messaging.fire("e", **filter)
    await node.messaging.events.flush()
    assert len(node.messaging.recent()) == is_selected
    assert not node.messaging.events.lost_count


@pytest.mark.parametrize(
    ("pattern", "addressed"), [("2", ()), ("r|2", ()), ("", ()), ("r2", ("n2",)), ("(?i)R1|R2", ("n1", "n2"))]
)
async def test_query_selects_whole_values(node, pattern, addressed):
    with node.messaging.query("q", tags={"rack": pattern}, nodes=["n1", "n2"]) as query:
        assert query.addressed == addressed
        assert addressed or await anext(query) == QuerySummary()


@pytest.mark.parametrize("pattern", ["a)|(b", "a\\", "*a", "(a"])
async def test_invalid_pattern_is_rejected_as_it_was_written(node, pattern):
    with pytest.raises(InvalidRequest) as raised:
        await node.messaging.fire("e", tags={"rack": pattern})
    assert "^" not in str(raised.value)
    with pytest.raises(InvalidRequest):
        node.messaging.query("q", tags={"rack": pattern})


@pytest.mark.parametrize(
    ("pattern", "is_selected"),
    [(r"\Qr1", True), (r"\Qr", False), (r"\Qr\E1", True), (r"r1|\\Q", True), ("(?m)r1", True), ("(?s)r|1", False)],
)
async def test_syntax_that_needs_re2(pattern, is_selected):
    pytest.importorskip("re2")
    with MemoryNode().messaging.query("q", tags={"rack": pattern}, nodes=["n1"]) as query:
        assert len(query.addressed) == is_selected


async def test_pattern_that_receivers_would_reject_is_not_fired(monkeypatch):
    monkeypatch.setitem(sys.modules, "re2", None)
    node = MemoryNode()
    with pytest.raises(InvalidRequest, match="nested too deeply"):
        await node.messaging.fire("e", node="(" * 16 + "n1" + ")" * 16)
    assert not node.messaging.events.fired_count
