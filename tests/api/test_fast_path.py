"""The fast path: it sends the same bytes as Quart's route, for every token and every form of a request."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import pytest
import trio
import trio.testing
from quart_trio import QuartTrio

from shoal.api.app import HttpSettings, build_http_app
from shoal.api.facade.node import Health
from shoal.api.facade.tokens import Scope
from shoal.api.http.pipeline import CONCURRENCY_MAX, RequestCounter
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.protocol.status import Status
from tests.api.fake_tokens import ADMIN_TOKEN, WEAK_TOKEN, token_of, token_without
from tests.api.fake_view import FakeView
from tests.api.http_client import ADMIN, HttpResponse, RawClient, fetch_app, make_app, serving
from tests.api.read_routes import APPS, READS, RULES, SLOW, make_view, scope_of, target_of

OWN_HEADER = {"http": "X-Nomad-Token", "consul": "X-Consul-Token"}
METHODS = ("GET", "HEAD", "PUT", "OPTIONS")
QUERIES = (
    *("pretty", "pretty=0", "pretty=1&pretty=0", "pretty=%FF", "x", "&&", "=", "%", "%00", "a=b=c", "x=1&" * 300),
    *("stale=x", "stale=", "stale=1&wait=10s&index=7", "wait=x", "index=-1", "index=1e3", "index=1&wait=1ms"),
    *("type=client", "type=server&type=client", "type=nothing", "namespace=default&region=global&stale="),
    *("region=nowhere", "namespace=x", "namespace=*", "choose=1|a", "per_page=1", "per_page=x", "format=prometheus"),
    *("wan=1", "wan=", "segment=_all", "segment=x", "filter=Name==n1", "filter=(", f"token={ADMIN_TOKEN}", "token=x"),
    *("near=_agent", "near=n2", "near=nobody", "node-meta=rack:r2", "tag=v2", "tag=V1&tag=v2", "passing", "passing=x"),
    *("dc=dc1", "dc=x", "consistent&stale", "keys", "recurse", "format=text", "cached", "is_local=true", "hash=1"),
)
QUERIES_EACH = 5
"""Queries that are tried for each route, in turn; those below are tried for all."""
COMMON_QUERIES = ("pretty", "stale=", "index=1&wait=1ms", "near=_agent", "%zz")
PARAMETERS = ("", "/", "/web", "web/", "WEB", "a%20b", "a%0Ab", "%0A", "%00", "%FF", "%2F", "..", "self", "register")
VARYING = ("/metrics", "/v1/metrics", "/v1/agent/metrics")
"""Answers that count the requests themselves, or measure the process."""
MEMBER_READS = (
    *(("http", f"/v1/{path}") for path in ("agent/self", "agent/members", "agent/health", "cluster/members")),
    *(("consul", f"/v1/{path}") for path in ("agent/self", "agent/members", "status/leader", "cluster/members")),
    *((name, path) for name in APPS for path in ("/livez", "/readyz", "/metrics")),
)
"""Routes that show the fake node's changes."""


@dataclass
class Watch:
    """Counts and switches the fast paths of all apps."""

    is_on: bool = True
    """Whether they answer; else every request goes on to Quart."""
    answered: int = 0
    """How many requests they answered."""


@pytest.fixture
def watch(monkeypatch: pytest.MonkeyPatch) -> Watch:
    """Return the switch of every fast path."""
    watch, answer = Watch(), FastPath.answer

    def watched(fast_path: FastPath, request: Request) -> Response | None:
        found = answer(fast_path, request) if watch.is_on else None
        watch.answered += found is not None
        return found

    monkeypatch.setattr(FastPath, "answer", watched)
    return watch


async def ask_both(
    watch: Watch, app: QuartTrio, method: str, target: str, headers: dict[str, str] | None = None, body: bytes = b""
) -> tuple[HttpResponse, bool]:
    """Send a request with and without the fast path, compare the answers, and return whether it answered."""
    watch.is_on, watch.answered = True, 0
    fast = await fetch_app(app, method, target, headers, body)
    is_fast = watch.answered > 0
    watch.is_on = False
    slow = await fetch_app(app, method, target, headers, body)
    assert fast == slow, (method, target, headers)
    assert list(fast.headers) == list(slow.headers)
    return fast, is_fast


@pytest.mark.parametrize("name", APPS)
async def test_every_read_is_answered_from_memory(name: str, watch: Watch) -> None:
    """Every read is on the fast path but for those in the table, and the table has no unknown route."""
    view = await make_view()
    app = APPS[name](view, False)
    fast = set()
    for rule in RULES[name]:
        watch.answered = 0
        method = "HEAD" if rule in ("/v1/cluster/events", "/v1/event/stream") else "GET"  # a stream without end
        await fetch_app(app, method, target_of(rule), ADMIN)
        if watch.answered:
            fast.add(rule)
    assert set(RULES[name]) - fast == set(SLOW[name])


def tokens_of(name: str, scope: Scope | None) -> Iterator[tuple[str, str, bool]]:
    """Return headers with a token, and whether it has the scope."""
    asked = scope or Scope.NODE_READ
    given = {ADMIN_TOKEN: True, token_of(asked): True, token_without(asked): False, "t\u00f6ken": False}
    for token, reads in given.items():
        yield "Authorization", f"bEARER {token}", reads
    yield "AUTHORIZATION", f"Bearer  {ADMIN_TOKEN} more", True
    is_bearer = scope in (Scope.PEERS_READ, Scope.PEERS_WRITE)
    for token in (f" {ADMIN_TOKEN} ", WEAK_TOKEN, "x" * 600):
        yield OWN_HEADER[name], token, ADMIN_TOKEN in token and not is_bearer
    yield OWN_HEADER["consul" if name == "http" else "http"], ADMIN_TOKEN, False


@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
@pytest.mark.parametrize(("name", "rule"), READS)
async def test_fast_answer_equals_the_route_for_every_token(
    name: str, rule: str, acl: bool, watch: Watch, autojump_clock: trio.testing.MockClock
) -> None:
    """The fast path answers as Quart's route by every method and with every token; with the right it always answers.

    The time stands still unless a request waits: what is measured ten times a second is the same.
    """
    view = await make_view()
    app, target, scope = APPS[name](view, acl), target_of(rule), scope_of(name, rule)
    for method in METHODS:
        _, is_fast = await ask_both(watch, app, method, target)
        assert not is_fast or method in ("GET", "HEAD")
    for header, value, reads in tokens_of(name, scope):
        _, is_fast = await ask_both(watch, app, "GET", target, {header: value})
        assert is_fast or not reads, (header, value)


@pytest.mark.parametrize(("name", "rule"), READS)
async def test_fast_answer_equals_the_route_for_odd_requests(
    name: str, rule: str, watch: Watch, autojump_clock: trio.testing.MockClock
) -> None:
    """The fast path answers as Quart's route for odd queries, headers, paths and bodies."""
    app, given = APPS[name](await make_view(), True), target_of(rule)
    chance = random.Random(name + rule)
    for query in (*COMMON_QUERIES, *chance.sample(QUERIES, QUERIES_EACH)):
        await ask_both(watch, app, chance.choice(("GET", "GET", "HEAD")), target_of(rule, query), ADMIN)
    for other in ({"Accept": "text/html"}, {"Range": "bytes=0-1"}, {"If-None-Match": "*"}, {"Cookie": "a=b"}):
        assert (await ask_both(watch, app, "GET", given, ADMIN | other))[1]
    for other in ({"Host": "evil.example"}, {"Origin": "http://evil.example"}, {"Host": ""}):
        answer, is_fast = await ask_both(watch, app, "GET", given, ADMIN | other)
        assert (answer.status, is_fast) == (403, False)
    for target in (
        f"{given.partition('?')[0]}/",
        f"/{given}",
        given.upper(),
        given.replace("/v1", "/%761"),
        f"http://localhost{given}",
        given[1:],
    ):
        await ask_both(watch, app, "GET", target, ADMIN)
    if rule.endswith(">"):
        for parameter in PARAMETERS:
            await ask_both(watch, app, "GET", rule.partition("<")[0] + parameter, ADMIN)
    await ask_both(watch, app, "GET", given, ADMIN, b"a body that nobody reads")


@pytest.mark.parametrize(("name", "path"), MEMBER_READS)
async def test_fast_answer_follows_the_node(name: str, path: str, watch: Watch) -> None:
    """Each change of the node is in the next answer of the fast path."""
    view = FakeView()
    app = APPS[name](view, False)

    def nothing() -> None:
        pass

    def fail() -> None:
        view.set_status(1, Status.FAILED)

    def leave() -> None:
        view.is_leaving = True
        view.generation += 1

    def wane() -> None:
        view.is_ready = Health(False, "not yet")
        view.is_live = replace(view.is_ready, warnings=("late",))

    bodies = []
    changes: tuple[Callable[[], None], ...] = (nothing, fail, leave, wane)
    for change in changes:
        change()
        answer, is_fast = await ask_both(watch, app, "GET", path)
        assert is_fast
        bodies.append((answer.status, answer.body))
    assert len(set(bodies)) > 1


@pytest.mark.parametrize("name", APPS)
async def test_fast_answer_is_the_same_on_the_wire(name: str, watch: Watch) -> None:
    """The bytes on the socket are the same with and without the fast path, for HTTP/1.0 and 1.1, GET and HEAD."""
    requests: list[str] = []
    for number, path in enumerate(target_of(rule) for app, rule in READS if app == name and rule not in VARYING):
        one = f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        ways = (
            one,
            f"HEAD {path} HTTP/1.0\r\n\r\n",
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n" * 3 + one,
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc" + one,
            f"GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n" + one,
        )
        requests.append(ways[number % len(ways)])
    got: dict[bool, list[bytes]] = {}
    async with serving(APPS[name](await make_view(), False)) as address:
        for is_on in (True, False):
            watch.is_on, got[is_on] = is_on, []
            for request in requests:
                client = await RawClient.connect(address)
                await client.send(request.encode())
                got[is_on].append(await client.read_until(b"the end of the connection"))
    undated = {is_on: [without_date(data) for data in all_data] for is_on, all_data in got.items()}
    assert undated[True] == undated[False]
    assert watch.answered > 0
    assert all(data.startswith(b"HTTP/1.1 ") for data in got[True])


def without_date(data: bytes) -> bytes:
    """Return an answer without its Date header."""
    return b"\r\n".join(line for line in data.split(b"\r\n") if not line.startswith(b"Date:"))


async def test_fast_answer_waits_its_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """While all slots are taken the fast path waits for one, and it releases its own."""
    view = FakeView()
    app = make_app(view)
    release = trio.Event()

    async def slow_disk(node: str, prune: bool) -> bool:
        await release.wait()
        return True

    monkeypatch.setattr(view, "force_leave", slow_disk)
    answers: list[HttpResponse] = []

    async def ask_once() -> None:
        answers.append(await fetch_app(app, "GET", "/livez"))

    async with trio.open_nursery() as nursery:
        for _ in range(CONCURRENCY_MAX):
            nursery.start_soon(fetch_app, app, "POST", "/v1/agent/force-leave?node=n1")
        await trio.testing.wait_all_tasks_blocked()
        nursery.start_soon(ask_once)
        await trio.testing.wait_all_tasks_blocked()
        assert answers == []
        release.set()
    for _ in range(2 * CONCURRENCY_MAX):
        assert (await fetch_app(app, "GET", "/livez")).status == 200


async def test_fast_answer_is_counted(watch: Watch) -> None:
    """An answer of the fast path is counted once, by its status."""
    counter = RequestCounter()
    app = build_http_app(FakeView(), HttpSettings(acl=True), counter)
    for target in ("/livez", "/v1/cluster/members", "/v1/agent/members"):
        await ask_both(watch, app, "GET", target)
    assert counter.by_status() == {200: 2, 401: 2, 403: 2}


async def test_fast_answer_that_fails_is_worded_and_logged(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, watch: Watch
) -> None:
    """An internal error on the fast path is a 500 with a sentence, and its cause is logged once."""
    view = FakeView()

    def broken() -> Health:
        raise RuntimeError("a fault of ours")

    monkeypatch.setattr(view, "live", broken)
    answer = await fetch_app(make_app(view), "GET", "/livez")
    assert (answer.status, answer.json["code"]) == (500, "INTERNAL")
    assert [str(record.exc_info[1]) for record in caplog.records if record.exc_info] == ["a fault of ours"]
    assert watch.answered == 0
