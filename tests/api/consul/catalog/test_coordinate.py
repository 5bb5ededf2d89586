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


async def test_nodes_with_their_places() -> None:
    """Nodes with a coordinate are listed by name, in the one segment; `dc` selects another data centre."""
    answer = await fetch_consul(_placed(), "GET", "/v1/coordinate/nodes")
    assert answer.json == [
        {"Node": "n1", "Segment": "", "Coord": N1},
        {"Node": "n2", "Segment": "", "Coord": N2},
    ]
    assert int(answer.headers["x-consul-index"]) > 1
    elsewhere = (await fetch_consul(_placed(), "GET", "/v1/coordinate/nodes?dc=dc2")).json
    assert [one["Node"] for one in elsewhere] == ["n4"]


async def test_one_node_with_its_coordinate() -> None:
    """One node's coordinate is a list of one."""
    answer = await fetch_consul(_placed(), "GET", "/v1/coordinate/node/n2")
    assert answer.json == [{"Node": "n2", "Segment": "", "Coord": N2}]


@pytest.mark.parametrize("path", ["nobody", "n3", "n4", "", "n2?segment=x", "n2?dc=dc2"])
async def test_node_without_a_coordinate(path: str) -> None:
    """Without a coordinate, for an unknown node or segment the answer is an empty 404 with an index."""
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
async def test_parameters_of_nodes(query: str, count: int) -> None:
    """The segment is checked; options that select and sort elsewhere are ignored, as in Consul."""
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
async def test_bad_options(path: str, query: str, status: int, sentence: str) -> None:
    """Malformed options are refused as on every list."""
    answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/{path}?{query}")
    assert (answer.status, answer.text) == (status, sentence)


async def test_data_centres() -> None:
    """Data centres are listed with the coordinates of their nodes, this node's own first, whatever the options."""
    for query in ("", "?dc=dc9", "?stale&consistent"):
        answer = await fetch_consul(_placed(), "GET", f"/v1/coordinate/datacenters{query}")
        assert [(one["Datacenter"], one["AreaID"]) for one in answer.json] == [("dc1", "wan"), ("dc2", "wan")]
        assert [[place["Node"] for place in one["Coordinates"]] for one in answer.json] == [["n1", "n2"], ["n4"]]


async def test_coordinates_are_off(monkeypatch: pytest.MonkeyPatch) -> None:
    """Where coordinates are off no node has one."""
    view = MemoryNode()
    monkeypatch.setattr(type(view.node.engine), "coordinate", None)
    assert (await fetch_consul(view, "GET", "/v1/coordinate/nodes")).json == []
    answer = (await fetch_consul(view, "GET", "/v1/coordinate/datacenters")).json
    assert answer == [{"Datacenter": "dc1", "AreaID": "wan", "Coordinates": []}]


async def test_places_are_hardly_stale(mock_clock: MockClock, monkeypatch: pytest.MonkeyPatch) -> None:
    """A coordinate changes without a new index, and is shown at most a moment later."""
    view = _placed()
    app = make_consul_app(view)
    first = await fetch_app(app, "GET", "/v1/coordinate/node/n1")
    monkeypatch.setattr(type(view.node.engine), "coordinate", place(0.25))
    mock_clock.jump(RECENT_S)
    assert (await fetch_app(app, "GET", "/v1/coordinate/node/n1")).json != first.json


@pytest.mark.parametrize("path", ["datacenters", "nodes", "node/n1"])
async def test_places_are_not_written(path: str) -> None:
    """Writes are 405, with the one allowed method."""
    answer = await fetch_consul(_placed(), "PUT", f"/v1/coordinate/{path}")
    assert (answer.status, answer.headers["allow"]) == (405, "OPTIONS,GET")
