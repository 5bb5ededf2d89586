"""The coordinate routes, from which `consul rtt` estimates round trips."""

import pytest
from trio.testing import MockClock

from shoal.api.http.cache import RECENT_S
from shoal.protocol.catalog.external import ExternalNode
from tests.api.http_client import fetch_app, fetch_consul, make_consul_app
from tests.api.memory_node import (
    MemoryNode,
    place,
    run_now,
)

N1 = {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0.0, "Height": 1e-5}
N2 = {"Vec": [0.5] + [0.0] * 7, "Error": 1.5, "Adjustment": 0.001, "Height": 0.002}


def _placed() -> MemoryNode:
    """Return four nodes: n3 is external and has no coordinate, n4 is in dc2."""
    view = MemoryNode(2)
    view.add_member(4, datacenter="dc2")
    view.set_coordinate(2, place(0.5, 0.002, 0.001))
    run_now(view.external.register(ExternalNode("n3", "10.0.0.3", "", "dc1"), None, [], replace_node=True))
    return view


async def test_nodes_are_listed_with_their_coordinates() -> None:
    """Nodes with a coordinate are listed by name, in the one segment; `dc` selects another datacenter."""
    answer = await fetch_consul(_placed(), "GET", "/v1/coordinate/nodes")
    assert answer.json == [
        {"Node": "n1", "Segment": "", "Coord": N1},
        {"Node": "n2", "Segment": "", "Coord": N2},
    ]
    assert int(answer.headers["x-consul-index"]) > 1
    elsewhere = (await fetch_consul(_placed(), "GET", "/v1/coordinate/nodes?dc=dc2")).json
    assert [one["Node"] for one in elsewhere] == ["n4"]


async def test_single_node_coordinate_is_a_list_of_one() -> None:
    answer = await fetch_consul(_placed(), "GET", "/v1/coordinate/node/n2")
    assert answer.json == [{"Node": "n2", "Segment": "", "Coord": N2}]


@pytest.mark.parametrize("path", ["nobody", "n3", "n4", "", "n2?segment=x", "n2?dc=dc2"])
async def test_missing_coordinate_is_an_empty_404_with_an_index(path: str) -> None:
    answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/node/{path}")
    assert (answer.status, answer.body) == (404, b"")
    assert int(answer.headers["x-consul-index"]) > 0


@pytest.mark.parametrize(
    ("query", "count"),
    [
        *(("segment=", 2), ("segment=x", 0), ("near=n2", 2), ("near=nobody", 2)),
        *(("filter=((", 2), ("node-meta=rack:r9", 2), ("stale", 2), ("pretty", 2)),
    ],
)
async def test_nodes_validate_the_segment_and_ignore_other_options(query: str, count: int) -> None:
    """This matches Consul."""
    answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/nodes?{query}")
    assert (answer.status, [one["Node"] for one in answer.json]) == (200, ["n1", "n2"][:count])


@pytest.mark.parametrize("path", ["nodes", "node/n2"])
@pytest.mark.parametrize(
    ("query", "status", "sentence"),
    [
        ("dc=dc9", 500, "No path to datacenter"),
        ("index=x", 400, "Invalid index"),
        ("wait=x", 400, "Invalid wait time"),
        ("stale&consistent", 400, "Cannot specify ?stale with ?consistent, conflicting semantics."),
    ],
)
async def test_malformed_options_are_rejected(path: str, query: str, status: int, sentence: str) -> None:
    answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/{path}?{query}")
    assert (answer.status, answer.text) == (status, sentence)


@pytest.mark.slow
async def test_datacenters_list_coordinates_with_the_local_one_first() -> None:
    for query in ("", "?dc=dc9", "?stale&consistent"):
        answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/datacenters{query}")
        assert [(one["Datacenter"], one["AreaID"]) for one in answer.json] == [("dc1", "wan"), ("dc2", "wan")]
        assert [[place["Node"] for place in one["Coordinates"]] for one in answer.json] == [["n1", "n2"], ["n4"]]


async def test_no_node_has_a_coordinate_when_they_are_disabled(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(type(view.node.engine), "coordinate", None)
    assert (await fetch_consul(view, "GET", "/v1/coordinate/nodes")).json == []
    answer = (await fetch_consul(view, "GET", "/v1/coordinate/datacenters")).json
    assert answer == [{"Datacenter": "dc1", "AreaID": "wan", "Coordinates": []}]


async def test_coordinates_are_cached_only_briefly(mock_clock: MockClock, monkeypatch: pytest.MonkeyPatch) -> None:
    """They change without raising the index."""
    view = _placed()
    app = make_consul_app(view)
    first = await fetch_app(app, "GET", "/v1/coordinate/node/n1")
    monkeypatch.setattr(type(view.node.engine), "coordinate", place(0.25))
    mock_clock.jump(RECENT_S)
    assert (await fetch_app(app, "GET", "/v1/coordinate/node/n1")).json != first.json


@pytest.mark.parametrize("path", ["datacenters", "nodes", "node/n1"])
async def test_coordinate_listings_reject_writes(path: str) -> None:
    answer = await fetch_consul(_placed(), "PUT", f"/v1/coordinate/{path}")
    assert (answer.status, answer.headers["allow"]) == (405, "OPTIONS,GET")
