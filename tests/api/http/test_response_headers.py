"""No text from a user can add a header to a response, or make the response fail."""

from urllib.parse import quote

import pytest

from shoal.api.http.pipeline import GET
from shoal.api.http.responses import Response
from shoal.api.http.server import connection
from tests.api.http_client import RawClient, add_routes, fetch, fetch_app, make_app, make_consul_app, serving
from tests.api.memory_node import MemoryNode, remote_service

SERVERS = pytest.mark.parametrize("server", ["h11", "hypercorn"])
IDS = ["a", "b\r\nX-Injected: 1", "c ", "d%41", "dA", "e~41", "f+&#;", "g:80/x", "é", "ウェブ", "ウェブ2"]


def node_with(ids):
    view = MemoryNode()
    for id in ids:
        view.add_remote("n2", remote_service(id, "web"))
    return view


async def repeat(app, target):
    """Send the same head three times, so that the head cache can serve the later ones."""
    responses = []
    async with serving(app) as address:
        for _ in range(3):
            async with (client := await RawClient.connect(address)).stream:
                await client.send(f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
                responses.append(await client.read_answer())
    return responses


@pytest.mark.parametrize("escape", [str, quote], ids=["pasted", "escaped"])
async def test_token_leads_to_the_next_page_whatever_its_id(escape):
    view = node_with(IDS)
    found = []
    token = ""
    for _ in IDS:
        response = await fetch(view, "GET", f"/v1/service/web?per_page=1&next_token={escape(token)}")
        assert response.status == 200
        found += response.json
        token = response.headers.get("x-nomad-nexttoken", "")
    assert not token
    assert found == (await fetch(view, "GET", "/v1/service/web")).json


@SERVERS
@pytest.mark.parametrize("id", ["b\r\nX-Injected: 1", "ウェブ"])
async def test_repeated_page_has_no_extra_header(server, id, monkeypatch):
    monkeypatch.setattr("tests.api.http_client.server", server)
    for response in await repeat(make_app(node_with(["a", id])), "/v1/service/web?per_page=1"):
        assert response.status == 200
        assert "x-injected" not in response.headers


@SERVERS
@pytest.mark.parametrize("header", [("X-A", "1\r\nX-Injected: 1"), ("X-Injected: 1\r\nX-A", "1"), ("X-A", "\0")])
async def test_invalid_header_is_an_internal_error_even_in_a_replay(server, header, monkeypatch):
    monkeypatch.setattr("tests.api.http_client.server", server)
    view = MemoryNode()
    reports = []
    monkeypatch.setattr(type(view.supervisor), "report", lambda *arguments: reports.append(arguments))
    app = make_app(view)
    headers = iter([("X-A", "1"), header, header])
    add_routes(app, [("/new", GET, lambda _: Response(b"", extra=[next(headers)]))])
    responses = await repeat(app, "/new")
    assert [response.status for response in responses] == [200, 500, 500]
    assert not any("x-injected" in response.headers for response in responses)
    assert len(reports) == 2


@pytest.mark.parametrize(("status", "is_cached"), [(200, True), (500, False)])
async def test_failed_request_stays_out_of_the_head_cache(status, is_cached, monkeypatch):
    heads = []
    monkeypatch.setattr(connection, "put_bounded", lambda *arguments: heads.append(arguments))
    app = make_app(MemoryNode())
    add_routes(app, [("/new", GET, lambda _: Response(b"", status))])
    await repeat(app, "/new")
    assert bool(heads) is is_cached


@pytest.mark.parametrize(
    ("make", "path", "clean"),
    [
        (make_app, "/v1/service", "/v1/service/"),
        (make_app, "/v1//regions", "/v1/regions"),
        (make_consul_app, "/v1/agent/join", "/v1/agent/join/"),
    ],
)
async def test_redirect_escapes_what_it_repeats(make, path, clean):
    """HTTP/2 and other ASGI servers let through bytes that h11 rejects in a target."""
    response = await fetch_app(make(MemoryNode()), "GET", f"{path}?a=%41&b=\x01 é")
    assert response.headers["location"] == f"{clean}?a=%41&b=%01%20%C3%A9"
