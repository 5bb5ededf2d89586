"""Web pages cannot change anything, by any method; they can read."""

import pytest
import trio

from shoal.api.http.operation import operation
from shoal.api.http.responses import Response
from tests.api.http_client import ADMIN, add_routes, fetch, fetch_app, fetch_consul, make_app
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot

BROWSER = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/128.0"
CHANGING_GETS = (
    "/v1/agent/%6aoin/10.0.0.9:7946",
    "/%76%31/agent/join/10.0.0.9:7946",
    "http://127.0.0.1:4646/v1/agent/join/10.0.0.9:7946",
    "/v1/agent/join/10.0.0.9:7946",
    "/v1/agent/force-leave/n2",
    "/v1/agent/force-leave/n2?prune",
    "/v1/agent/service/deregister/web",
    "/v1/agent/check/deregister/web",
    "/v1/agent/check/pass/web",
    "/v1/agent/check/warn/web",
    "/v1/agent/check/fail/web",
)
PAGES = (
    {"Sec-Fetch-Site": "cross-site"},
    {"Sec-Fetch-Site": "same-site"},
    {"Sec-Fetch-Site": "cross-site", "Referer": "http://127.0.0.1:4646/ui/"},
    {"Sec-Fetch-Site": ""},
    {"Sec-Fetch-Site": "same-origin, cross-site"},
    {"Referer": "http://evil.example/"},
    {"Referer": "http://127.0.0.1:4646.evil.example/"},
    {"Referer": "http://127.0.0.1:4647/"},
    {"Referer": ""},
    {"User-Agent": BROWSER},
    {"User-Agent": BROWSER, "Referer": "http://127.0.0.1:4646/"},
    {"Sec-Fetch-Site": "none", "Sec-Purpose": "prefetch"},
)
PROGRAMS: tuple[dict[str, str], ...] = (
    {},
    {"User-Agent": "python-requests/2.32"},
    {"User-Agent": "curl/8.5.0"},
    {"User-Agent": "Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1.19041.1"},
    {"User-Agent": "Mozilla/5.0 (Linux; Debian GNU/Linux 12; en-US) PowerShell/7.4.1"},
    {"Referer": "http://127.0.0.1:4646/ui/"},
    {"Sec-Fetch-Site": "same-origin", "User-Agent": BROWSER},
    {"Sec-Fetch-Site": "none", "User-Agent": BROWSER},
    {"Origin": "http://127.0.0.1:4646", "User-Agent": BROWSER},
)


@pytest.mark.slow
@pytest.mark.parametrize("headers", PAGES)
@pytest.mark.parametrize("path", CHANGING_GETS)
async def test_web_page_cannot_write_with_get(path: str, headers: dict[str, str]) -> None:
    """An image or a link of another site that names a changing route is refused before the route."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch_consul(view, "GET", path, headers=headers)
    assert answer.status == 403
    assert "cannot change state" in answer.text
    assert snapshot(view) == before


@pytest.mark.slow
@pytest.mark.parametrize("headers", PAGES)
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/v1/agent/join?address=10.0.0.9"),
        ("PUT", "/v1/agent/force-leave?node=n2"),
        ("POST", "/v1/peers"),
        ("DELETE", "/v1/peers/self"),
        ("POST", "/v1/cluster/leave"),
        ("PUT", "/v1/cluster/tags"),
    ],
)
async def test_web_page_cannot_write_with_other_methods(method: str, path: str, headers: dict[str, str]) -> None:
    """A web page cannot change anything by other methods, on both listeners, even with a token."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, method, path, {**ADMIN, **headers}, b"{}")
    assert answer.status == 403
    assert snapshot(view) == before


@pytest.mark.parametrize("send", [fetch, fetch_consul])
@pytest.mark.parametrize("target", ["messages", "%6dessages", "queries", "queries?name=load", "events?kind=user"])
async def test_web_page_cannot_open_a_stream_that_has_a_side_effect(send, target: str) -> None:
    """These take messages, register a responder, and use up the events that a restarted node has caught up on."""
    view = MemoryNode()
    view.message(2, b"kept")
    with trio.fail_after(20):
        for method in ("GET", "HEAD"):
            for headers in PAGES:
                assert (await send(view, method, f"/v1/cluster/{target}", headers=headers)).status == 403
    assert view.messaging.inbox.waiting_count == 1
    assert not view.messaging.responders.responders
    for headers in PROGRAMS:
        assert (await send(view, "HEAD", f"/v1/cluster/{target}", headers=headers)).status == 200


@pytest.mark.parametrize("query", ["", "?kind=member,user", "?kind=user&index=1"])
async def test_browser_can_follow_events_over_plain_http(query: str) -> None:
    """The dashboard sends neither Sec-Fetch-Site nor Referer there."""
    assert (await fetch(MemoryNode(), "HEAD", f"/v1/cluster/events{query}", {"User-Agent": BROWSER})).status == 200


async def test_new_route_is_guarded_by_its_declaration() -> None:
    """The validator has no list of paths."""
    app = make_app(MemoryNode())
    add_routes(app, [("/new", ("GET",), operation(None, is_write=True)(lambda _: Response(b"")))])
    assert (await fetch_app(app, "GET", "/new", {"User-Agent": BROWSER})).status == 403
    assert (await fetch_app(app, "GET", "/new")).status == 200


@pytest.mark.parametrize("headers", PROGRAMS)
async def test_program_can_write_with_get(headers: dict[str, str]) -> None:
    """Old clients, this API's own pages, and a person who typed the address can change things by GET."""
    view = MemoryNode()
    assert (await fetch_consul(view, "GET", "/v1/agent/join/127.0.0.1:4650", headers=headers)).status == 200
    assert view.dialed


@pytest.mark.slow
@pytest.mark.parametrize("headers", [*PAGES, *PROGRAMS])
async def test_reading_is_open_to_a_browser(headers: dict[str, str]) -> None:
    """A browser may read: a page of another origin cannot see the answer."""
    for path in ("/v1/agent/members", "/v1/catalog/services", "/livez", "/metrics"):
        assert (await fetch_consul(MemoryNode(), "GET", path, headers=headers)).status == 200


@pytest.mark.parametrize("path", ["/%2fv1/agent/join/127.0.0.1", "/%2F%2fv1/agent/force-leave/n2"])
async def test_encoded_slash_in_front_reaches_no_route(path: str) -> None:
    """An encoded slash at the beginning reaches no route: the router would ignore it, and the check of changes not."""
    view = MemoryNode()
    before = snapshot(view)
    assert (await fetch_consul(view, "GET", path)).status == 404
    assert snapshot(view) == before


@pytest.mark.parametrize(("target", "status"), [("http://localhost/livez", 200), ("http://evil.example/livez", 403)])
async def test_host_of_the_target_counts(target: str, status: int) -> None:
    """Where a target names a host, that host is checked."""
    assert (await fetch(MemoryNode(), "GET", target)).status == status


@pytest.mark.parametrize(
    ("host", "is_served"),
    [("127.0.0.1:8500", True), ("[::1]:8500", True), ("Consul:8500", True), ("other:8500", False), ("", False)],
)
async def test_name_is_served_once_it_is_allowed(host: str, is_served: bool) -> None:
    """A client that names the node is served if the name is allowed; else the refusal names the option."""
    app = make_app(MemoryNode(), allowed_hosts=frozenset({"consul"}))
    answer = await fetch_app(app, "GET", "/v1/agent/members", {"Host": host})
    assert answer.status == (200 if is_served else 403)
    assert ("--http-allowed-host" in answer.text) is not is_served
