"""Clients that request the same result share one response, which is never stale and never another client's."""

import pytest
import trio

from shoal.api.app import HttpSettings, build_http_app
from shoal.api.consul import event
from shoal.api.facade.tokens import Scope
from shoal.api.native import service, targets
from shoal.api.nomad import service as nomad
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.status import Status
from tests.api.http_client import ADMIN, fetch_app, make_app, make_consul_app
from tests.api.memory_node import MemoryNode, remote_service, token_without
from tests.api.observe import Waiters, count_calls
from tests.node.cut_off import lose, regain
from tests.support.polling import until

WEB = "/v1/cluster/services/web"
TARGETS = "/v1/cluster/targets?service=web"
WATCHED = [
    f"{WEB}?",
    f"{WEB}?failover&",
    "/v1/cluster/nodes?",
    "/v1/cluster/nodes/n2?",
    "/v1/service/web?",
    "/v1/services?",
]
VARIANTS = [
    *(f"{WEB}?{query}" for query in ("", "passing", "tag=a", "tag=b", "failover", "resolve_in=", "pretty")),
    *(
        f"/v1/cluster/{rest}"
        for rest in ("services/WEB", "services/db", "nodes", "nodes?detail=1", "nodes/n1", "nodes/n2")
    ),
    *(f"/v1/service/web?{query}" for query in ("", "per_page=1", "namespace=x")),
    *(f"{TARGETS}&{query}" for query in ("", "tag=a")),
]


@pytest.fixture
async def view():
    view = MemoryNode()
    await view.services.register_service(remote_service("web", tags=("a",)))
    await view.services.register_check(CheckDefinition("beat", "beat", service_id="web", ttl_s=60.0))
    await view.services.update_ttl("beat", CheckStatus.WARNING, "first output")
    view.add_remote("n2", remote_service("web", tags=("b",)))
    return view


@pytest.fixture
def count_builds(monkeypatch):
    """Return a function that counts the bodies which have been encoded."""
    counted = []
    for module, name in (
        (service, "write_response"),
        (targets, "write_response"),
        (nomad, "write_json"),
        (event, "write_json"),
    ):
        monkeypatch.setattr(module, name, getattr(module, name))  # restores it afterwards
        counted.append(count_calls(module, name))
    return lambda: sum(map(len, counted))


@pytest.mark.parametrize("path", WATCHED)
async def test_watchers_share_one_build(view, count_builds, path):
    app, waiters, bodies = make_app(view), Waiters(view), []
    first = await fetch_app(app, "GET", path)
    index = first.headers.get("x-nomad-index") or first.json["index"]

    async def watch(number):
        bodies.append((await fetch_app(app, "GET", f"{path}index={index}&wait={60 + number}s")).body)

    async with trio.open_nursery() as nursery:
        for number in range(5):
            nursery.start_soon(watch, number)
        await until(lambda: waiters.count >= 5)
        view.add_remote("n2", remote_service("web-2", "web", ("c",)))
    assert count_builds() == 2
    assert len(set(bodies) - {first.body}) == 1


async def test_polled_targets_are_built_once_for_each_client_address(view, count_builds):
    app = make_app(view)

    def from_another_host(scope, receive, send):
        return app(scope | {"client": ("192.0.2.1", 1)}, receive, send)

    counts = [len((await fetch_app(one, "GET", TARGETS)).json) for one in (app, from_another_host) * 2]
    assert (counts, count_builds()) == ([2, 0, 2, 0], 2)


async def test_list_of_events_is_built_once_for_each_event_and_hidden_without_the_scope(view, count_builds):
    app = make_consul_app(view, acl=True)

    async def names(query=""):
        return [one["Name"] for one in (await fetch_app(app, "GET", f"/v1/event/list?{query}", ADMIN)).json]

    view.user_event(2, "a")
    assert await names() == await names("index=1") == ["a"]
    view.user_event(2, "b")
    assert await names() == await names("index=1") == ["a", "b"]
    assert count_builds() == 2
    assert await names("name=b") == ["b"]
    weak = {"X-Consul-Token": token_without(Scope.EVENT_READ)}
    assert (await fetch_app(app, "GET", "/v1/event/list?", weak)).status == 403


@pytest.mark.parametrize("path", [WEB, "/v1/cluster/nodes/n1"])
async def test_shared_response_respects_tokens_and_redaction(view, path):
    app = build_http_app(view, HttpSettings(acl=True, loopback_reads=True))
    for _ in range(2):
        assert "first output" in (await fetch_app(app, "GET", path, ADMIN)).text
        redacted = await fetch_app(app, "GET", path)
        assert (redacted.status, "first output" in redacted.text) == (200, False)
        weak = {"Authorization": f"Bearer {token_without(Scope.SERVICE_READ)}"}
        assert (await fetch_app(app, "GET", path, weak)).text == redacted.text
        assert (await fetch_app(app, "GET", path, weak | {"Via": "1.1 proxy"})).status == 403


@pytest.mark.slow
async def test_shared_response_equals_a_new_one_after_every_kind_of_change(view, autojump_clock):
    app = make_app(view)

    async def compare():
        for path in VARIANTS:
            shared = await fetch_app(app, "GET", path)
            new = await fetch_app(make_app(view), "GET", path)
            assert (shared.status, shared.text) == (new.status, new.text), path

    await compare()
    await view.services.update_ttl("beat", CheckStatus.WARNING, "an output that is not published yet")
    await compare()
    await view.services.set_maintenance(None, enabled=True, reason="a reason")
    await compare()
    for change in (
        lambda: view.add_remote("n2", None, Check("c", "c", CheckStatus.WARNING)),
        lambda: view.change_member(2, datacenter="dc2", tags={"rack": "other"}),
        lambda: view.set_status(2, Status.SUSPECT),
        lambda: lose(view, 2, 3),
        lambda: (regain(view, 2), regain(view, 3)),
        lambda: view.set_status(2, Status.LEFT),
    ):
        change()
        await compare()
