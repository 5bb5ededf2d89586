"""Nomad's service discovery, as Prometheus reads it."""

from hashlib import sha256
from unittest.mock import ANY
from urllib.parse import quote

import pytest
import trio
import trio.testing
from trio.testing import MockClock

from shoal.api.facade.catalog import CatalogNode
from shoal.api.facade.tokens import Scope
from shoal.api.filter.filter import FILTER_LENGTH_MAX
from shoal.api.nomad.selection import Selection
from shoal.node.runtime import regexp
from tests.api.filter.engines import HAS_RE2
from tests.api.http_client import HttpResponse, fetch
from tests.api.memory_node import (
    MemoryNode,
    remote_service,
    token_of,
)
from tests.support.work import finish

QUERY = "?namespace=default&region=global&stale="


def _with_services() -> MemoryNode:
    view = MemoryNode()
    view.add_remote("n2", remote_service("db1", "db", ("v1",)))
    view.add_remote("n3", remote_service("db1", "db", ("v2",), port=9_001))
    view.add_remote("n3", remote_service("a/b"))
    return view


async def test_service_list_as_prometheus_requests_it() -> None:
    """Services are listed in one namespace, each with all its tags; without services the list is empty."""
    answer = await fetch(_with_services(), "GET", f"/v1/services{QUERY}")
    assert answer.json == [
        {
            "Namespace": "default",
            "Services": [{"ServiceName": "a/b", "Tags": []}, {"ServiceName": "db", "Tags": ["v1", "v2"]}],
        }
    ]
    assert (await fetch(MemoryNode(), "GET", "/v1/services")).json == []


async def test_service_instances() -> None:
    """An instance has every key that clients read; an empty address is the node's, and IDs are unique."""
    instances = (await fetch(_with_services(), "GET", f"/v1/service/db{QUERY}")).json
    assert instances[0] == {
        "ID": instances[0]["ID"],
        "ServiceName": "db",
        "Namespace": "default",
        "NodeID": instances[0]["NodeID"],
        "Datacenter": "dc1",
        "JobID": "",
        "AllocID": "",
        "Tags": ["v1"],
        "Address": "127.0.0.1",
        "Port": 9_000,
        "CreateIndex": ANY,
        "ModifyIndex": ANY,
    }
    assert len({one["ID"] for one in instances}) == 2
    assert [one["Port"] for one in instances] == [9_000, 9_001]


@pytest.mark.parametrize(("path", "count"), [("a%2Fb", 1), ("nobody", 0), ("db?namespace=*", 2), ("db?namespace=x", 0)])
async def test_service_by_name(path: str, count: int) -> None:
    """A name is decoded once; an unknown one, or another namespace, has an empty list."""
    answer = await fetch(_with_services(), "GET", f"/v1/service/{path}")
    assert (answer.status, len(answer.json)) == (200, count)


async def test_other_namespaces_are_empty() -> None:
    """Any other namespace than `default` and `*` is empty."""
    assert (await fetch(_with_services(), "GET", "/v1/services?namespace=x")).json == []
    assert len((await fetch(_with_services(), "GET", "/v1/services?namespace=*")).json) == 1


async def test_missing_service_name_returns_400() -> None:
    assert (await fetch(MemoryNode(), "GET", "/v1/service/")).status == 400


PATHS = ("/v1/services", "/v1/service/db")


@pytest.mark.slow
@pytest.mark.parametrize("path", PATHS)
async def test_headers_and_parameters(path: str) -> None:
    """The response has Nomad's headers; unknown parameters are ignored."""
    for query in ("", "prefix=d", "stale=", "stale=true", "reverse=true", "index=0&wait=60000ms", "region="):
        answer = await fetch(_with_services(), "GET", f"{path}?{query}")
        assert answer.status == 200
        assert len(answer.json) > 0
        assert int(answer.headers["x-nomad-index"]) > 0
        assert answer.headers["x-nomad-lastcontact"] == "0"
        assert answer.headers["x-nomad-knownleader"] == "true"
    assert (await fetch(_with_services(), "POST", path)).status == 405


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize(
    ("query", "status", "sentence"),
    [
        ("wait=x", 400, "Invalid wait time"),
        ("index=-1", 400, "Invalid index"),
        ("stale=maybe", 400, "Expect `true` or `false` for `stale`"),
        ("region=nowhere", 500, "No path to region"),
    ],
)
async def test_malformed_parameters_are_rejected_with_nomad_messages(
    path: str, query: str, status: int, sentence: str
) -> None:
    answer = await fetch(_with_services(), "GET", f"{path}?{query}")
    assert answer.status == status
    assert answer.text.startswith(sentence)


@pytest.mark.parametrize("path", PATHS)
async def test_region_of_any_member_is_accepted(path: str) -> None:
    view = _with_services()
    view.change_member(3, region="eu")
    assert (await fetch(view, "GET", f"{path}?region=eu")).status == 200
    assert (await fetch(view, "GET", f"{path}?region=EU")).status == 500


@pytest.mark.parametrize(
    ("query", "status", "sentence"),
    [
        ("filter=(", 400, "failed to create result paginator: failed to read filter expression: "),
        ("filter=Foo%20==%20x", 400, 'failed to read result page: Selector "Foo" is not valid'),
        ("filter=Port%20==%20x", 400, "failed to read result page: Failed to coerce value"),
        (f"filter=ID%20==%20{'x' * FILTER_LENGTH_MAX}", 400, "failed to create result paginator: "),
        ("per_page=x", 400, "Expect a number for `per_page`"),
        ("per_page=-1", 400, "Expect a number for `per_page`"),
        ("per_page=2147483648", 400, "Expect a number for `per_page`"),
        *((f"choose={text}", 400, "failed to choose services: ") for text in ("1", "1|", "|a", "x|a", "-1|a", "1.5|a")),
    ],
)
async def test_malformed_selection_is_rejected(query: str, status: int, sentence: str) -> None:
    """Malformed filters, pages and choices are rejected for instances; the list of names ignores them."""
    answer = await fetch(_with_services(), "GET", f"/v1/service/db?{query}")
    assert answer.status == status
    assert answer.text.startswith(sentence)
    assert (await fetch(_with_services(), "GET", f"/v1/services?{query}")).status == 200


@pytest.mark.parametrize(
    ("expression", "ports"),
    [
        ("Port == 9001", [9_001]),
        ('"v1" in Tags', [9_000]),
        ("ServiceName == db", [9_000, 9_001]),
        ("Datacenter == dc2", []),
    ],
)
async def test_filter_selects_instances(expression: str, ports: list[int]) -> None:
    answer = await fetch(_with_services(), "GET", f"/v1/service/db?filter={quote(expression)}")
    assert [one["Port"] for one in answer.json] == ports


@pytest.mark.skipif(not HAS_RE2, reason="needs the extra")
async def test_slow_regexp_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(regexp, "LISTING_S_MAX", -1.0)
    answer = await fetch(_with_services(), "GET", f"/v1/service/db?filter={quote('ServiceName matches d')}")
    assert (answer.status, answer.text) == (400, f"failed to read result page: {regexp.TOO_SLOW}")


def _with_many(count: int) -> MemoryNode:
    view = MemoryNode()
    for number in range(count):
        view.add_remote(f"n{2 + number % 2}", remote_service(f"db{number}", "db", port=9_000 + number))
    return view


@pytest.mark.parametrize("per_page", [1, 2, 3, 7, 8])
@pytest.mark.parametrize("more", ["", "&filter=Port != 9003"])
async def test_pages_have_all_instances_once(per_page: int, more: str) -> None:
    """Each page has the token of the next, the last has none, and together they have each instance once."""
    view = _with_many(7)
    whole = (await fetch(view, "GET", f"/v1/service/db?{quote(more, safe='&=')}")).json
    found: list[object] = []
    token = ""
    while True:
        query = f"per_page={per_page}&next_token={token}{quote(more, safe='&=')}"
        answer = await fetch(view, "GET", f"/v1/service/db?{query}")
        assert len(answer.json) <= per_page
        found += answer.json
        token = answer.headers.get("x-nomad-nexttoken", "")
        if not token:
            break
        assert token.startswith("default._shoal-")
    assert found == whole


async def test_choice_is_stable() -> None:
    """A key chooses the same instances each time, another key others; a removed instance changes one of them."""
    view = _with_many(7)

    async def chosen(key: str, count: int = 3) -> list[str]:
        return [one["ID"] for one in (await fetch(view, "GET", f"/v1/service/db?choose={count}|{key}")).json]

    assert len(await chosen("a")) == 3
    assert await chosen("a") == await chosen("a")
    assert len({tuple(await chosen(key)) for key in "abcdefgh"}) > 4
    assert len(await chosen("a", 99)) == 7
    assert await chosen("a", 0) == []
    first = await chosen("a")
    for node in ("n2", "n3"):
        view.remove_remote(node, service_id=first[1].rpartition("-")[2])
    second = await chosen("a")
    assert (len(second), second[:2]) == (3, [first[0], first[2]])


def test_choice_uses_the_nomad_hash() -> None:
    """The choice uses Nomad's hash: SHA-256 over port, IDs, namespace, address, name, tags and key."""
    row: dict[str, object] = {
        "ID": "_nomad-task-1", "ServiceName": "db", "Namespace": "default", "NodeID": "n", "Datacenter": "dc1",
        "JobID": "j", "AllocID": "alloc", "Tags": ("a", "b"), "Address": "10.0.0.1", "Port": 9_000,
    }  # fmt: skip
    text = b"\x00\x00\x00\x00\x00\x00\x23\x28" + b"alloc_nomad-task-1default10.0.0.1dbabkey"
    other = {**row, "ID": "_nomad-task-2"}
    first = min((row, other), key=lambda one: sha256(text.replace(b"task-1", str(one["ID"])[-6:].encode())).hexdigest())
    assert finish(Selection(choice=(1, "key")).of([row, other])) == ([first], "")


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize(
    ("query", "shortest_s", "longest_s"),
    [
        ("", 0, 0),
        ("index=0&wait=60s", 0, 0),
        ("index={older}&wait=60s", 0, 0),
        ("index={now}&wait=60000ms", 60, 64),
        ("index={now}", 300, 319),
        ("index={now}&wait=-5s", 300, 319),
        ("index={now}&wait=10m", 300, 319),
        ("index={never}&wait=60s", 0, 0),
    ],
)
async def test_blocking_query_times_out(
    autojump_clock: MockClock, path: str, query: str, shortest_s: float, longest_s: float
) -> None:
    """Without an index, or with an older or unknown one, the response is sent immediately; else after `wait`."""
    view = _with_services()
    now = int((await fetch(view, "GET", path)).headers["x-nomad-index"])
    query = query.format(older=now - 1, now=now, never=view.catalog.newest + 1)
    began = trio.current_time()
    answer = await fetch(view, "GET", f"{path}?{query}")
    assert (answer.status, int(answer.headers["x-nomad-index"])) == (200, now)
    assert shortest_s <= trio.current_time() - began <= longest_s


@pytest.mark.slow
@pytest.mark.parametrize("path", [*PATHS, "/v1/service/new"])
async def test_blocking_query_returns_on_a_change(autojump_clock: MockClock, path: str) -> None:
    """The service need not exist beforehand. The token is checked again."""
    view = _with_services()
    index = (await fetch(view, "GET", path)).headers["x-nomad-index"]
    answers: list[HttpResponse] = []
    began = trio.current_time()

    async def wait(headers: dict[str, str], acl: bool) -> None:
        answers.append(await fetch(view, "GET", f"{path}?index={index}&wait=60s", headers, acl=acl))

    secret = token_of(Scope.SERVICE_READ)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait, {}, False)
        nursery.start_soon(wait, {"X-Nomad-Token": secret}, True)
        await trio.testing.wait_all_tasks_blocked()
        view.forget_token(secret)
        view.add_remote("n2", remote_service("db9", "db"))
        view.add_remote("n2", remote_service("new1", "new"))
    assert sorted(answer.status for answer in answers) == [200, 403]
    assert trio.current_time() == began


async def test_service_name_is_case_sensitive() -> None:
    """Consul's API, by contrast, ignores case."""
    view = _with_services()
    view.add_remote("n2", remote_service("other", "DB"))
    assert [one["ServiceName"] for one in (await fetch(view, "GET", "/v1/service/DB")).json] == ["DB"]
    assert (await fetch(view, "GET", "/v1/service/Db")).json == []


async def test_routes_require_service_read_under_acls() -> None:
    assert (await fetch(_with_services(), "GET", "/v1/services", acl=True)).status == 403
    headers = {"X-Nomad-Token": token_of(Scope.SERVICE_READ)}
    assert (await fetch(_with_services(), "GET", "/v1/services", headers, acl=True)).status == 200


async def test_services_of_a_region_read_each_instance_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each node of the region is read once, whatever names it offers: a peer can offer 16,000 spellings."""
    view = MemoryNode()
    view.change_member(3, region="eu")
    for name in ("web", "Web", "WEB"):
        view.add_remote("n2", remote_service(name, name, (name,)))
    asked: list[str] = []
    services_of = view.catalog.services_of

    def note(node: CatalogNode) -> object:
        asked.append(node.name)
        return services_of(node)

    monkeypatch.setattr(view.catalog, "services_of", note)
    listed = (await fetch(view, "GET", f"/v1/services{QUERY}")).json[0]["Services"]
    assert listed == [{"ServiceName": name, "Tags": [name]} for name in ("WEB", "Web", "web")]
    assert asked == ["n1", "n2"]
