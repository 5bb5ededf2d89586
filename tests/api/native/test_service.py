"""The services of the cluster: listed with counts, and each instance with the checks that count for it."""

from typing import Any

import pytest
import trio
from click.testing import CliRunner
from trio.testing import MockClock

from shoal.api.facade.tokens import Scope
from shoal.cli.root import shoal
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus
from shoal.protocol.catalog.external import ExternalNode
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from tests.api.http_client import HttpResponse, RawClient, fetch, fetch_app, make_app, serving
from tests.api.memory_node import MemoryNode, member_id, place, token_of, token_without
from tests.api.observe import Waiters
from tests.support.polling import until

PASSING, WARNING, CRITICAL = CheckStatus.PASSING, CheckStatus.WARNING, CheckStatus.CRITICAL
LIST = "/v1/cluster/services"
WEB = "/v1/cluster/services/web"


def service(id: str, name: str, *tags: str, address: str = "", port: int = 80) -> Service:
    """Make a service."""
    return Service(id, name, tags, address, port, (("v", "1"),))


def check(id: str, status: CheckStatus, service_id: str = "", output: str = "") -> Check:
    """Make a check."""
    return Check(id, f"Check {id}", status, "a note", output, service_id, CheckKind.TTL)


@pytest.fixture
async def view() -> MemoryNode:
    """Return a node that lists services of n2 and n3."""
    view = MemoryNode()
    view.add_remote("n2", service("web-1", "web", "v1", "b", address="10.1.1.1"), check("c1", WARNING, "web-1", "slow"))
    view.add_remote("n2", service("web-2", "web", "v2"), check("c2", PASSING, "web-2"))
    view.add_remote("n3", service("a/b c", "a/b c", port=0))
    view.add_remote("n3", service("db", "db"), check("x", CRITICAL, "no"))
    view.add_remote("n3", service("web-1", "web", "v1"), check("c1", WARNING, "web-1"), check("c3", CRITICAL, "web-1"))
    return view


def listed(answer: HttpResponse) -> dict[str, list[Any]]:
    """Return the counts of a list, by name."""
    keys = ("instances", "passing", "warning", "critical", "tags")
    return {one["name"]: [one[key] for key in keys] for one in answer.json["services"]}


async def test_services_are_counted_by_their_worst_check(view: MemoryNode) -> None:
    """Services are listed by name; each instance is counted once, by its worst check, and passes without one."""
    answer = await fetch(view, "GET", LIST)
    assert answer.json["index"] > 0
    assert list(listed(answer)) == ["a/b c", "db", "web"]
    assert listed(answer) == {
        "a/b c": [1, 1, 0, 0, []],
        "db": [1, 1, 0, 0, []],
        "web": [3, 1, 1, 1, ["b", "v1", "v2"]],
    }


async def test_critical_node_check_applies_to_all_its_services(view: MemoryNode) -> None:
    view.set_status(3, Status.FAILED)
    assert listed(await fetch(view, "GET", LIST))["db"] == [1, 0, 0, 1, []]
    assert (await fetch(view, "GET", f"{LIST}/db")).json["instances"][0]["status"] == "critical"


async def test_left_node_has_no_services(view: MemoryNode) -> None:
    view.set_status(3, Status.LEFT)
    assert list(listed(await fetch(view, "GET", LIST))) == ["web"]
    assert {one["node"] for one in (await fetch(view, "GET", WEB)).json["instances"]} == {"n2"}


async def test_cached_list_is_rebuilt_after_a_change(view: MemoryNode) -> None:
    app = make_app(view)
    first = await fetch_app(app, "GET", LIST)
    view.add_remote("n2", None, check("c1", CRITICAL, "web-1"))
    second = await fetch_app(app, "GET", LIST)
    assert listed(second)["web"][:4] == [3, 1, 0, 2]
    view.add_remote("n2", service("web-3", "web"))
    third = await fetch_app(app, "GET", LIST)
    assert listed(third)["web"][:4] == [4, 2, 0, 2]
    assert first.json["index"] < second.json["index"] < third.json["index"]


async def test_instances_come_with_their_checks(view: MemoryNode) -> None:
    """Instances are sorted by node and ID; an empty address is the node's; other services' checks are not shown."""
    answer = await fetch(view, "GET", WEB)
    assert set(answer.json) == {"index", "service", "instances", "datacenters"}
    assert answer.json["service"] == "web"
    first, second, third = answer.json["instances"]
    assert first == {
        "node": "n2",
        "node_id": member_id(2),
        "address": "10.1.1.1",
        "port": 80,
        "id": "web-1",
        "tags": ["v1", "b"],
        "meta": {"v": "1"},
        "status": "warning",
        "service": "web",
        "maintenance": None,
        "datacenter": "dc1",
        "checks": [
            {
                "id": id,
                "name": name,
                "status": status,
                "notes": notes,
                "output": output,
                "service_id": service_id,
                "kind": kind,
            }
            for id, name, status, notes, output, service_id, kind in (
                ("serfHealth", "Serf Health Status", "passing", "", "Agent alive and reachable", "", ""),
                ("c1", "Check c1", "warning", "a note", "slow", "web-1", "ttl"),
            )
        ],
    }
    assert (second["node"], second["id"], second["address"], second["status"]) == (
        "n2",
        "web-2",
        "127.0.0.1",
        "passing",
    )
    assert (third["node"], third["address"], third["status"]) == ("n3", "127.0.0.1", "critical")
    assert [one["id"] for one in third["checks"]] == ["serfHealth", "c1", "c3"]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("", ["n2/web-1", "n2/web-2", "n3/web-1"]),
        ("tag=v1", ["n2/web-1", "n3/web-1"]),
        ("tag=v1&tag=b", ["n2/web-1"]),
        ("tag=", []),
        ("passing", ["n2/web-2"]),
        ("passing=True", ["n2/web-2"]),
        ("passing=0", ["n2/web-1", "n2/web-2", "n3/web-1"]),
        ("passing=1&tag=v1", []),
    ],
)
async def test_instances_are_filtered(view: MemoryNode, query: str, expected: list[str]) -> None:
    """An instance is listed if it has all the tags and, with `passing`, if every check passes."""
    answer = await fetch(view, "GET", f"{WEB}?{query}")
    assert [f"{one['node']}/{one['id']}" for one in answer.json["instances"]] == expected


@pytest.mark.parametrize(
    ("path", "name"),
    [("/a%2Fb%20c", "a/b c"), ("/a/b%20c", "a/b c"), ("/nobody", "nobody"), ("/%F0%9F%90%9F", "\U0001f41f")],
)
async def test_service_name_may_contain_slashes_and_spaces(view: MemoryNode, path: str, name: str) -> None:
    """An unknown service has no instances, but has an index to block on."""
    answer = await fetch(view, "GET", LIST + path)
    assert (answer.status, answer.json["service"], answer.json["index"] > 0) == (200, name, True)
    assert len(answer.json["instances"]) == (name == "a/b c")


BAD = ("index=-1", "index=x", "wait=1m5", "wait=x", "index=1&wait=1h%205m", "pretty&index=%ff")


@pytest.mark.parametrize("target", [f"{path}?{query}" for path in (LIST, WEB) for query in BAD] + [f"{WEB}?passing=x"])
async def test_malformed_query_returns_400(view: MemoryNode, target: str) -> None:
    answer = await fetch(view, "GET", target)
    assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")
    assert "\n" not in answer.text


@pytest.mark.parametrize("path", [LIST, WEB])
async def test_pretty_changes_only_whitespace(view: MemoryNode, path: str) -> None:
    plain, pretty = await fetch(view, "GET", path), await fetch(view, "GET", f"{path}?pretty")
    assert plain.json == pretty.json
    assert b"\n    " in pretty.body


@pytest.mark.parametrize("path", [LIST, WEB, f"{LIST}/nobody"])
async def test_routes_require_service_read_under_acls(view: MemoryNode, path: str) -> None:
    assert (await fetch(view, "GET", path, acl=True)).status == 401
    for token, status in ((token_of(Scope.SERVICE_READ), 200), (token_without(Scope.SERVICE_READ), 403)):
        answer = await fetch(view, "GET", path, {"Authorization": f"Bearer {token}"}, acl=True)
        assert answer.status == status


async def _begin(nursery: trio.Nursery, view: MemoryNode, target: str) -> list[HttpResponse]:
    """Send a request, and return once it waits or has its response."""
    answers: list[HttpResponse] = []

    async def run() -> None:
        answers.append(await fetch(view, "GET", target))

    nursery.start_soon(run)
    await trio.testing.wait_all_tasks_blocked()
    return answers


async def _index(view: MemoryNode, path: str) -> int:
    return (await fetch(view, "GET", path)).json["index"]


@pytest.mark.parametrize(
    ("path", "news"),
    [
        (LIST, (None, check("c2", CRITICAL, "web-2"))),
        (LIST, (service("new", "new"),)),
        (WEB, (service("web-3", "web"),)),
        (f"{LIST}/later", (service("later", "later"),)),
    ],
)
async def test_blocking_query_wakes_only_on_a_relevant_change(
    view: MemoryNode, autojump_clock: MockClock, path: str, news
) -> None:
    began, waiters, index = trio.current_time(), Waiters(view), await _index(view, path)
    async with trio.open_nursery() as nursery:
        answers = await _begin(nursery, view, f"{path}?index={index}&wait=60s")
        view.set_coordinate(2, place(0.01))
        if path != LIST:
            view.add_remote("n3", service("db-2", "db"))
        await trio.testing.wait_all_tasks_blocked()
        assert answers == []
        view.add_remote("n2", *news)
    assert index < answers[0].json["index"] == await _index(view, path)
    assert waiters.count == 0
    assert trio.current_time() == began, "no time has to pass"


@pytest.mark.parametrize(
    ("query", "shortest_s", "longest_s"),
    [
        ("", 0, 0),
        ("index=0&wait=60s", 0, 0),
        ("wait=60s", 0, 0),
        ("index={older}&wait=60s", 0, 0),
        ("index={index}&wait=60s", 60, 64),
        ("index={index}&wait=1500ms", 1.5, 1.6),
        ("index={index}", 300, 319),
        ("index={index}&wait=0", 300, 319),
        ("index={index}&wait=-5s", 300, 319),
        ("index={index}&wait=5h", 600, 638),
        ("index=18446744073709551615&wait=2s", 0, 0),
    ],
)
@pytest.mark.parametrize("path", [LIST, WEB])
async def test_blocking_query_times_out(
    view: MemoryNode, autojump_clock: MockClock, path: str, query: str, shortest_s: float, longest_s: float
) -> None:
    """Without an index, or with an older or unknown one, the response is sent immediately; else after `wait`."""
    began, index = trio.current_time(), await _index(view, path)
    answer = await fetch(view, "GET", f"{path}?{query.format(index=index, older=index - 1)}")
    assert (answer.status, answer.json["index"]) == (200, index)
    assert shortest_s <= trio.current_time() - began <= longest_s


async def test_instance_lookup_falls_back_to_ignoring_case(view: MemoryNode) -> None:
    assert len((await fetch(view, "GET", "/v1/cluster/services/WEB")).json["instances"]) == 3
    view.add_remote("n3", service("w", "WEB"))
    assert [one["id"] for one in (await fetch(view, "GET", "/v1/cluster/services/WEB")).json["instances"]] == ["w"]
    assert len((await fetch(view, "GET", "/v1/cluster/services/web")).json["instances"]) == 3
    assert len((await fetch(view, "GET", "/v1/cluster/services/Web")).json["instances"]) == 4


@pytest.mark.slow
async def test_blocking_queries_do_not_hold_request_slots(view: MemoryNode) -> None:
    waiters, index = Waiters(view), await _index(view, WEB)
    async with serving(make_app(view)) as address:
        clients = [await RawClient.connect(address) for _ in range(80)]
        for client in clients:
            await client.send(b"GET %b?index=%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % (WEB.encode(), index))
        with trio.fail_after(20):
            await until(lambda: waiters.count >= len(clients), timeout_s=20)
            assert (await (await RawClient.connect(address)).fetch("GET", LIST)).status == 200
            view.add_remote("n2", service("web-3", "web"))
            for client in clients:
                assert (await client.read_answer()).json["index"] > index
                await client.stream.aclose()


async def test_services_command_lists_and_watches(view: MemoryNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.client.token_file.default_data_dir", lambda: None)
    ends, waiters = iter([False, True]), Waiters(view)

    def pause(_: float) -> None:
        if next(ends):
            raise KeyboardInterrupt

    monkeypatch.setattr("shoal.cli.services.sleep", pause)

    async with serving(make_app(view)) as address:

        async def run(*words: str) -> list[str]:
            words = ("services", *words, "--http", str(address))
            result = await trio.to_thread.run_sync(lambda: CliRunner().invoke(shoal, words))
            assert result.stderr == ""
            return result.stdout.splitlines()

        async def change_once_waited_for() -> None:
            await until(lambda: waiters.count, timeout_s=20)
            view.add_remote("n2", None, check("c1", PASSING, "web-1"))

        assert (await run())[-1].split() == ["web", "3", "1", "1", "1", "b,v1,v2"]
        assert [line.split()[0] for line in await run("web", "--tag", "v1")] == ["Node", "n2", "n3"]
        assert (await run("a/b c"))[1].split() == ["n3", "127.0.0.1", "a/b", "c", "passing"]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(change_once_waited_for)
            lines = await run("--watch")
    assert [line[10:] for line in lines[2:]] == [
        "web  3 instances  1 passing  1 warning  1 critical  b,v1,v2",
        "web  3 instances  2 passing  0 warning  1 critical  b,v1,v2",
    ]


async def test_failing_check_of_an_external_node_says_that_no_agent_runs_it(view: MemoryNode) -> None:
    """A monitor's own output is kept, and so is the empty output of a passing check or of a member's."""
    checks = [
        check("of-node", CRITICAL),
        check("silent", CRITICAL, "pg"),
        check("monitored", CRITICAL, "pg", "refused"),
        check("fine", PASSING, "pg"),
    ]
    external = ExternalNode("db1", "10.0.0.50", "", "dc1")
    await view.external.register(external, service("pg", "pg"), checks, replace_node=True)

    (instance,) = (await fetch(view, "GET", f"{LIST}/pg")).json["instances"]
    outputs = {one["id"]: one["output"] for one in instance["checks"]}
    assert "external node" in outputs["silent"]
    assert outputs == {"of-node": outputs["silent"], "silent": outputs["silent"], "monitored": "refused", "fine": ""}

    node = (await fetch(view, "GET", "/v1/cluster/nodes/db1")).json
    assert [one["output"] for one in node["checks"]] == [outputs["silent"]]
    assert node["instances"] == [{**instance, "checks": [one for one in instance["checks"] if one["service_id"]]}]
    assert "external node" not in (await fetch(view, "GET", WEB)).text
