"""Answers in steps: the same bytes as at once, no step that grows with the list, and changes between two steps."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from importlib import import_module
from itertools import pairwise
from math import inf
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import MockClock

from shoal import Config, open_node
from shoal.api.app import build_consul_app, build_http_app
from shoal.api.facade import Facade, service_health
from shoal.api.http.encoding import JsonList, JsonObject, encode_json, write_json
from shoal.api.native import service
from shoal.benchmarks.micro.subjects.listing_server import fill
from shoal.node.runtime import scheduler
from shoal.node.runtime.scheduler import Steps, sort
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.external import Part
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.wire.fact import Fact
from tests.api.http_client import HttpResponse, RawClient, fetch_app, serving
from tests.api.read_routes import READS, target_of
from tests.shoal.agent.catalog_harness import CatalogHarness
from tests.support.work import count_lines, finish

FEW, MANY = 60, 260
STEPS_MAX = 5_000
"""Of an answer that is to be cut off."""
LINES_EACH_MAX = 25
"""For each member in one step: a few brief looks, as /v1/agent/self takes. An entry takes 60 lines and more."""
OPTIONS = (
    ("consul", "/v1/health/service/web?near=n1&passing&pretty"),
    ("consul", "/v1/health/service/consul"),
    ("consul", "/v1/health/state/critical"),
    ("consul", "/v1/catalog/service/web?tag=none"),
    ("consul", "/v1/catalog/services?node-meta=a:b"),
    ("consul", "/v1/catalog/services?filter=ServicePort==1"),
    ("consul", "/v1/catalog/nodes?dc=none"),
    ("consul", "/v1/agent/members?wan=1&filter=Status==4"),
    ("http", "/v1/service/web?choose=2|key"),
    ("http", "/v1/services?region=global"),
    ("http", "/v1/agent/health?region=none"),
    ("http", "/v1/status/peers?region=global"),
    ("http", "/v1/cluster/members?name=*none*&pretty"),
    ("http", "/v1/peers?is_local=true"),
)
"""Most of them leave many entries out, which must not be one step either."""
CATALOG = (
    *((0, f"catalog/{path}") for path in ("nodes", "services", "services?node-meta=a:b", "service/web", "node/n2")),
    *((0, f"health/{path}") for path in ("service/web?near=n1", "service/consul", "checks/web", "state/any")),
    *((0, f"coordinate/{path}") for path in ("nodes", "datacenters")),
    *((1, path) for path in ("services", "service/web", "cluster/services", "cluster/services/web")),
)
"""Each with its app among `CatalogHarness.apps`."""

_values = st.recursive(
    st.none() | st.booleans() | st.integers(-9, 9) | st.text('a"\n\\{,', max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text('k"\n', max_size=2), inner, max_size=3),
)


def _in_steps(value: object, depth: int) -> object:
    if depth and isinstance(value, list):
        return JsonList(_in_steps(one, depth - 1) for one in value)
    if depth and isinstance(value, dict):
        return JsonObject((name, _in_steps(one, depth - 1)) for name, one in value.items())
    return value


@pytest.mark.slow
@given(_values, st.integers(0, 3), st.booleans())
def test_json_in_steps_has_the_same_bytes(value: object, depth: int, is_pretty: bool) -> None:
    """However deep the steps go."""
    assert finish(write_json(_in_steps(value, depth), is_pretty)) == encode_json(value, is_pretty)


@given(st.lists(st.integers(0, 30)), st.integers(1, 5))
def test_sort_in_steps_is_stable(numbers: list[int], at_once: int) -> None:
    """Nodes at one distance stay in the order of their names."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scheduler, "SORT_BATCH", at_once)
        assert finish(sort(numbers, lambda number: number % 3)) == sorted(numbers, key=lambda number: number % 3)


@asynccontextmanager
async def _crowd(folder: Path, size: int) -> AsyncIterator[Callable[[], dict[str, Any]]]:
    """Yield what makes new apps over a node whose every member has two services and a check."""
    config = Config.lan(name="n1", bind="127.0.0.1:0", http="off", data_dir=folder, log_level="error")
    async with open_node(config) as node:
        fill(node, size)
        for member in node.members():
            for key, value in (
                (service_key("a"), Service("a", "web").encode()),
                (service_key("b"), Service("b", member.record.name).encode()),
                (check_key("c"), Check("c", "c", CheckStatus.PASSING, service_id="a").encode()),
            ):
                node.catalog.apply_fact(member.id, Fact(b"", member.id, key, 1, value))

        def apps() -> dict[str, Any]:
            view = Facade(node)
            return {"http": build_http_app(view), "consul": build_consul_app(view)}

        yield apps


async def _longest_steps(folder: Path, size: int, targets: list[tuple[str, str]]) -> list[int]:
    """Return the lines of the longest step of each answer."""
    counts: list[int] = []

    def counted(method: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            results: list[object] = []
            counts.append(count_lines(lambda: results.append(method(*arguments))))
            return results[0]

        return call

    longest = []
    async with _crowd(folder, size) as make_apps:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(scheduler, "SORT_BATCH", 16)
            patch.setattr(scheduler._Scheduler, "_run_slice", counted(scheduler._Scheduler._run_slice))
            apps = make_apps()
            for name, target in targets:
                counts[:] = [0]
                await fetch_app(apps[name], "GET", target)
                longest.append(max(counts))
    return longest


@pytest.mark.long
async def test_no_step_of_any_read_grows_with_the_cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Built at once, the same lists do."""

    async def growing(targets: list[tuple[str, str]]) -> list[tuple[str, float]]:
        few, many = [await _longest_steps(tmp_path / f"{size}-{len(targets)}", size, targets) for size in (FEW, MANY)]
        each = [(more - less) / (MANY - FEW) for less, more in zip(few, many, strict=True)]
        return [(target, lines) for (_, target), lines in zip(targets, each, strict=True) if lines > LINES_EACH_MAX]

    monkeypatch.setattr(scheduler, "SLICE_S", inf)
    assert len(await growing(list(OPTIONS[:3]))) == 3
    monkeypatch.setattr(scheduler, "SLICE_S", 0.0)
    every = [(name, target_of(rule)) for name, rule in READS if not rule.startswith(("/docs", "/openapi"))]
    assert await growing([*every, *OPTIONS]) == []


def _harness() -> CatalogHarness:
    harness = CatalogHarness()
    for who in (0, 1, 2):
        _return(harness, who)
    harness.put_external_entry(0, "x", Part.NODE, "10.0.0.9")
    harness.put_external_entry(0, "x", Part.SERVICE, "web")
    return harness


def _return(harness: CatalogHarness, who: int) -> None:
    """Bring a member back with a service that never passes."""
    harness.put_member(who, f"n{who + 1}")
    harness.put_check(who, "c", CheckStatus.CRITICAL, "a")
    harness.put_service(who, "a", "web", "v1")


def _change(harness: CatalogHarness, rng: Random) -> None:
    who = rng.choice((1, 2))
    changes: tuple[Callable[[], object], ...] = (
        partial(_return, harness, who),
        lambda: (harness.remove_service(who, "a"), harness.remove_check(who, "c")),  # type: ignore[func-returns-value]
        partial(harness.put_service, who, str(rng.random()), "db"),
        partial(harness.put_member, who, "n1", dc=rng.choice(("dc1", "dc2", "dc3"))),
        partial(harness.put_member, who, "x", leaves=rng.random() < 0.5),
        partial(harness.fail, who),
        partial(harness.forget, who),
        partial(harness.put_external_entry, 0, "x", Part.NODE, rng.choice(("", "10.0.0.9"))),
    )
    rng.choice(changes)()


async def _fetch_amid(harness: CatalogHarness, app: int, path: str, act: Callable[[], object]) -> HttpResponse:
    """Read an answer, with an act between any two steps."""

    async def between() -> None:
        act()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scheduler, "SLICE_S", 0.0)
        patch.setattr(scheduler, "yield_now", between)
        return await fetch_app(harness.apps()[app], "GET", f"/v1/{path}")


@pytest.mark.slow
@pytest.mark.parametrize(("app", "path"), CATALOG)
async def test_response_survives_changes_between_its_steps(app: int, path: str) -> None:
    """Its index is that of its beginning, so a client that follows it gets the changes. Without any it is the same."""
    whole = await fetch_app(_harness().apps()[app], "GET", f"/v1/{path}")
    assert (await _fetch_amid(_harness(), app, path, lambda: None)).body == whole.body
    for seed in range(6):
        harness = _harness()
        answer = await _fetch_amid(harness, app, path, partial(_change, harness, Random(seed)))
        assert answer.status == 200
        assert type(answer.json) is type(whole.json)
        for name in ("x-consul-index", "x-nomad-index"):
            assert answer.headers.get(name) == whole.headers.get(name)
        assert not path.startswith("cluster") or answer.json["index"] == whole.json["index"]


@pytest.mark.slow
@pytest.mark.parametrize(("app", "path"), [(0, "health/service/web?passing"), (1, "cluster/services/web?passing")])
async def test_instance_removed_during_a_response_is_never_passing(app: int, path: str) -> None:
    """It has no critical check any more, at whichever step it goes."""
    for last in range(12):
        harness, left = _harness(), iter(range(last))

        def deregister(harness: CatalogHarness = harness, left: Any = left) -> None:
            for who in (0, 1, 2) if next(left, None) is None else ():
                harness.remove_service(who, "a")
                harness.remove_check(who, "c")

        assert b"v1" not in (await _fetch_amid(harness, app, path, deregister)).body


@pytest.mark.slow
async def test_long_answers_are_built_one_at_a_time(monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock) -> None:
    """Each is built once, however many clients request it at once."""
    harness, step_s = CatalogHarness(), 0.015
    read: list[str] = []
    for number in range(4):
        harness.put_service(0, str(number), f"s{number}")
    instances = harness.view.node_versions

    def slow_instances(name: str) -> Any:
        for offer in [*instances(name)] * 40:
            read.append(name)
            autojump_clock.jump(step_s)
            yield offer

    monkeypatch.setattr(harness.view, "node_versions", slow_instances)
    app, ticks, answered = harness.apps()[0], list[float](), list[int]()

    async def ask(number: int, after_s: float) -> None:
        await trio.sleep(after_s)
        assert len((await fetch_app(app, "GET", f"/v1/health/service/s{number}")).json) == 40
        answered.append(number)

    async with trio.open_nursery() as clients:
        clients.start_soon(ask, 0, 0.0)
        for number, after_s in ((1, 0.1), (2, 0.2), (0, 5.0), *[(3, 9.0)] * 3):
            clients.start_soon(ask, number, after_s)
        while clients.child_tasks:
            ticks.append(trio.current_time())
            await trio.sleep(0.005)
    assert sorted(answered) == [0, 0, 1, 2, 3, 3, 3]
    assert all(read.count(f"s{number}") == 40 for number in range(4))
    assert sum(earlier != later for earlier, later in pairwise(read)) == 3
    assert max(later - earlier for earlier, later in pairwise(ticks)) < 0.2


@pytest.mark.slow
async def test_node_check_is_a_consistent_snapshot() -> None:
    """A member that fails amid an answer is not shown passing under the index of its failure."""
    for last in range(8):
        harness, left = _harness(), iter(range(last))

        def fail(harness: CatalogHarness = harness, left: Any = left) -> None:
            if next(left, None) is None:
                harness.fail(2)

        first = (await _fetch_amid(harness, 0, "health/state/any", fail)).json
        then = (await fetch_app(harness.apps()[0], "GET", "/v1/health/state/any")).json
        pairs = zip(first, then, strict=True)
        assert all((one == other) == (one["ModifyIndex"] == other["ModifyIndex"]) for one, other in pairs)


async def test_health_of_many_own_services_repeats_few_checks(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """2,048 services beside 4,096 checks of their node were an answer of gigabytes; each keeps its verdict."""
    monkeypatch.setattr(service_health, "REPEATED_MAX", 12)
    async with _crowd(tmp_path, 1) as make_apps:
        put = partial(fetch_app, make_apps()["consul"], "PUT")
        for number in range(6):
            check = {"ID": f"c{number}", "Name": "c", "TTL": "1h", "Status": "warning" if number == 5 else "passing"}
            await put("/v1/agent/service/register", body=encode_json({"ID": f"s{number}", "Name": "many"}))
            await put("/v1/agent/check/register", body=encode_json(check))
        answer = await fetch_app(make_apps()["consul"], "GET", "/v1/agent/health/service/name/many")
    shown = [(one["AggregatedStatus"], [check["CheckID"] for check in one["Checks"]]) for one in answer.json]
    assert (answer.status, shown) == (429, [("warning", ["c0", "c5"])] * 6)


@pytest.mark.slow
@pytest.mark.parametrize("query", ["", "?pretty"])
async def test_list_of_services_is_built_once_for_each_change(monkeypatch: pytest.MonkeyPatch, query: str) -> None:
    """Also after a change amid its steps, which it may have missed."""
    harness, built = _harness(), Mock(wraps=service.list_services)
    monkeypatch.setattr(service, "list_services", built)
    read = partial(fetch_app, harness.apps()[1], "GET", f"/v1/cluster/services{query}")
    assert (await read()).body == (await read()).body
    assert built.call_count == 1

    async def register_behind_the_first_node() -> None:
        if next(left, None) == 0:
            harness.put_service(0, "late", "late")

    left = iter((2, 1, 0))
    harness.put_service(0, "early", "early")
    monkeypatch.setattr(scheduler, "SLICE_S", 0.0)
    monkeypatch.setattr(scheduler, "yield_now", register_behind_the_first_node)
    names = [[one["name"] for one in (await read()).json["services"]] for _ in range(3)]
    assert names == [["early", "web"], ["early", "late", "web"], ["early", "late", "web"]]
    assert built.call_count == 3


async def test_server_stops_during_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    """The answer outlasts its client, and not the server."""
    monkeypatch.setattr(scheduler, "SLICE_S", 0.0)
    monkeypatch.setattr(import_module("shoal.api.http.server.serve"), "GRACE_S", 0.0)
    harness, is_under_way, left = _harness(), trio.Event(), iter(range(STEPS_MAX))

    def endless(_: object) -> Steps[None]:
        for number in left:
            if number == STEPS_MAX // 100:
                is_under_way.set()
            yield

    monkeypatch.setattr(service, "list_services", endless)
    async with serving(harness.apps()[1]) as address:
        client = await RawClient.connect(address)
        await client.send(b"GET /v1/cluster/services HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await is_under_way.wait()
        await client.stream.aclose()
    assert next(left, STEPS_MAX) < STEPS_MAX // 10
