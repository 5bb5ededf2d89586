"""One service of the agent: its JSON, its hash, and the wait for a change."""

import re

import pytest
import trio
import trio.testing

from tests.api.consul.agent.paths import PATHS, REGISTER
from tests.api.http_client import HttpResponse, RawClient, fetch_app, fetch_consul, make_consul_app, serving
from tests.api.memory_node import MemoryNode
from tests.api.observe import Waiters


async def test_service_matches_its_list_entry_plus_a_hash() -> None:
    """One service is shown as in the list, with its datacenter and a hash, which is a header too."""
    view = MemoryNode()
    body = {"Name": "web", "ID": "w", "Tags": ["a"], "Meta": {"k": "v"}, "Port": 80, "Check": {"TTL": "1s"}}
    await fetch_consul(view, "PUT", REGISTER, body)
    answer = await fetch_consul(view, "GET", "/v1/agent/service/w")
    assert (answer.status, answer.headers["content-type"]) == (200, "application/json")
    shown = answer.json
    content_hash = shown.pop("ContentHash")
    assert re.fullmatch("[1-9a-f][0-9a-f]{0,15}", content_hash)
    assert answer.headers["x-consul-contenthash"] == content_hash
    assert shown.pop("Datacenter") == view.catalog.datacenter
    assert shown == (await fetch_consul(view, "GET", "/v1/agent/services")).json["w"]


async def test_hash_depends_only_on_the_service() -> None:
    """The hash changes with each field of the service, and returns with the old value; a check does not change it."""
    view = MemoryNode()
    hashes = []
    for port, check in ((80, "10s"), (81, "10s"), (80, "20s")):
        await fetch_consul(view, "PUT", REGISTER, {"Name": "web", "Port": port, "Check": {"TTL": check}})
        hashes.append((await fetch_consul(view, "GET", "/v1/agent/service/web")).json["ContentHash"])
    assert hashes[0] == hashes[2] != hashes[1]


@pytest.mark.parametrize(("sent", "id"), [*PATHS, ("register%2F", "register/"), ("deregistered", "deregistered")])
async def test_service_id_is_decoded_once(sent: str, id: str) -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "w", "ID": id})
    answer = await fetch_consul(view, "GET", f"/v1/agent/service/{sent}")
    assert (answer.status, answer.json["ID"]) == (200, id)


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("x", 404, "unknown service ID: x"),
        ("", 404, "unknown service ID: "),
        ("%C3%A9%0A%2F", 404, "unknown service ID: \u00e9\\n/"),
        ("x" * 200, 404, f"unknown service ID: {'x' * 80}"),
        ("consul", 404, "unknown service ID: consul"),
        ("%ff", 400, "the path is not percent-encoded UTF-8"),
        ("w?wait=x", 400, "Invalid wait time"),
        ("register", 405, "method GET not allowed"),
        ("maintenance/w", 405, "method GET not allowed"),
    ],
)
async def test_unknown_service_returns_404_with_an_index(path: str, status: int, text: str) -> None:
    """Clients read the index. Other routes under the prefix keep their methods."""
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "w"})
    answer = await fetch_consul(view, "GET", f"/v1/agent/service/{path}")
    assert (answer.status, answer.text) == (status, text)
    if status == 404:
        assert int(answer.headers["x-consul-index"]) > 0
    if status == 405:
        assert answer.headers["allow"] == "OPTIONS,PUT"


async def _asking(view: MemoryNode, target: str, *bodies: object) -> tuple[HttpResponse, float]:
    """Send a request, register each body once it waits, and return the response and how long it took."""
    answers: list[HttpResponse] = []
    app = make_consul_app(view)
    began = trio.current_time()

    async def ask() -> None:
        answers.append(await fetch_app(app, "GET", target))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        for body in bodies:
            await trio.testing.wait_all_tasks_blocked()
            await fetch_consul(view, "PUT", REGISTER, body)
    return answers[0], trio.current_time() - began


async def test_request_blocks_until_the_hash_changes(autojump_clock: trio.testing.MockClock) -> None:
    """Repeating the same registration does not wake it."""
    view = MemoryNode()
    waiters = Waiters(view)
    same = {"Name": "w", "Port": 80}
    await fetch_consul(view, "PUT", REGISTER, same)
    content_hash = (await fetch_consul(view, "GET", "/v1/agent/service/w")).json["ContentHash"]
    target = f"/v1/agent/service/w?hash={content_hash}&wait=60s"
    answer, waited_s = await _asking(view, target, same, {"Name": "w", "Port": 81})
    assert (answer.json["Port"], waited_s) == (81, 0)
    answer, waited_s = await _asking(view, target)
    assert (answer.json["Port"], waited_s) == (81, 0)
    content_hash = answer.json["ContentHash"]
    answer, waited_s = await _asking(view, f"/v1/agent/service/w?hash={content_hash}&wait=8s")
    assert (answer.status, answer.json["ContentHash"]) == (200, content_hash)
    assert 8 <= waited_s <= 8.5
    assert waiters.count == 0


async def test_blocked_request_returns_404_on_deregistration(autojump_clock: trio.testing.MockClock) -> None:
    view = MemoryNode()
    await fetch_consul(view, "PUT", REGISTER, {"Name": "w"})
    content_hash = (await fetch_consul(view, "GET", "/v1/agent/service/w")).json["ContentHash"]
    answers: list[HttpResponse] = []

    async def ask() -> None:
        answers.append(await fetch_consul(view, "GET", f"/v1/agent/service/w?hash={content_hash}"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await trio.testing.wait_all_tasks_blocked()
        await fetch_consul(view, "PUT", "/v1/agent/service/deregister/w")
    assert (answers[0].status, answers[0].text) == (404, "unknown service ID: w")


@pytest.mark.slow
async def test_blocked_request_returns_200_on_shutdown() -> None:
    view = MemoryNode()
    waiters = Waiters(view)
    await fetch_consul(view, "PUT", REGISTER, {"Name": "w"})
    content_hash = (await fetch_consul(view, "GET", "/v1/agent/service/w")).json["ContentHash"]
    shutdown = trio.Event()
    async with serving(make_consul_app(view), shutdown) as address:
        client = await RawClient.connect(address)
        request = f"GET /v1/agent/service/w?hash={content_hash} HTTP/1.1\r\nHost: localhost\r\n\r\n"
        await client.send(request.encode())
        with trio.fail_after(10):
            while waiters.count == 0:
                await trio.testing.wait_all_tasks_blocked()
            shutdown.set()
            assert (await client.read_answer()).headers["x-consul-contenthash"] == content_hash
