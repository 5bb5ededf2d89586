"""The answer to an unknown path: one sentence, what there is instead, on both listeners."""

import re
from functools import cache
from typing import Final

import pytest

from shoal.api.http.not_found import ABSENT, ELSEWHERE, ListenerKind
from shoal.client.response import ERROR_TEXT_LENGTH_MAX
from tests.api.http_client import fetch_app, fetch_consul, make_app, make_consul_app
from tests.api.memory_node import MemoryNode

BY_SEGMENT: Final = {"/v1/agent/join", "/v1/agent/force-leave"}
"""Served by both in different forms: a Consul redirects the path without a segment, and has all paths below it."""


@cache
def _app(listener: ListenerKind):
    """Return an app that all tests share. Their requests match no route, so they change nothing."""
    return make_app(MemoryNode()) if listener is ListenerKind.HTTP else make_consul_app(MemoryNode())


def _rules(listener: ListenerKind) -> set[str]:
    return {rule.rule for rule in _app(listener).url_map.iter_rules()}


def _concrete(rule: str) -> str:
    return re.sub(r"<[^>]+>", "x", rule)


OTHER: Final = {ListenerKind.HTTP: ListenerKind.CONSUL, ListenerKind.CONSUL: ListenerKind.HTTP}
FOREIGN: Final = [
    (listener, _concrete(rule))
    for listener in ListenerKind
    for rule in sorted(_rules(OTHER[listener]))
    if _concrete(rule) not in {_concrete(own) for own in _rules(listener)} and rule not in BY_SEGMENT | {"/"}
]


async def _explain(listener: ListenerKind, path: str, method: str = "GET") -> str:
    answer = await fetch_app(_app(listener), method, path)
    assert answer.status == 404
    if listener is ListenerKind.CONSUL and not path.startswith("/v1/cluster"):
        assert int(answer.headers.get("x-consul-index", 1)) > 0
    sentence: str = answer.json["error"] if answer.headers["content-type"] == "application/json" else answer.text
    assert 20 < len(sentence) <= ERROR_TEXT_LENGTH_MAX
    assert sentence.isprintable()
    return sentence


@pytest.mark.parametrize(("listener", "path"), FOREIGN)
async def test_route_of_the_other_listener(listener: ListenerKind, path: str) -> None:
    """A path that only the other listener serves is answered with the flag that turns that listener on."""
    assert (await _explain(listener, path)).endswith(f"use the {OTHER[listener].value} port")


@pytest.mark.parametrize("listener", ListenerKind)
@pytest.mark.parametrize("prefix", ABSENT)
async def test_unsupported_feature_is_explained(listener: ListenerKind, prefix: str) -> None:
    """A path below a part of Consul or Nomad that Shoal lacks is answered with what there is instead, by any method."""
    sentence = await _explain(listener, prefix)
    assert (
        sentence == ABSENT[prefix] == await _explain(listener, f"{prefix}/") == await _explain(listener, prefix, "PUT")
    )
    assert await _explain(listener, f"{prefix}/some%2Fthing") == sentence


@pytest.mark.parametrize("listener", ListenerKind)
def test_tables_hide_no_route(listener: ListenerKind) -> None:
    """No entry of the tables is for a path that this listener serves."""
    served = {rule.partition("<")[0].rstrip("/") for rule in _rules(listener)}
    assert not served & (ABSENT.keys() | ELSEWHERE[listener].keys()) - BY_SEGMENT


def test_messages_name_existing_routes() -> None:
    """Every path in a sentence is served, on the listener that it names or on both."""
    everywhere = _rules(ListenerKind.HTTP) & _rules(ListenerKind.CONSUL)
    for sentence in ABSENT.values():
        for path in re.findall(r"/(?:v1|metrics)[^\s,:?)]*", sentence):
            plain = path.partition("<")[0].rstrip("/")
            rules = (
                _rules(ListenerKind.CONSUL)
                if "--consul-http" in sentence
                else _rules(ListenerKind.HTTP)
                if "--http" in sentence
                else everywhere
            )
            assert plain in {rule.partition("<")[0].rstrip("/") for rule in rules}, sentence


@pytest.mark.parametrize("listener", ListenerKind)
@pytest.mark.parametrize(
    ("path", "parts"),
    [
        ("/v1/agent/foo", ("'/v1/agent/foo'", "under /v1/agent are", "members", "self", "join")),
        ("/v1/agent", ("'/v1/agent'", "under /v1 are", "agent", "cluster")),
        ("/v1/agent/", ("under /v1 are",)),
        ("/foo", ("'/foo'", "under /v1 are", "agent")),
        ("/v1", ("under /v1 are",)),
        ("/v1/cluster/nothing/at/all", ("under /v1/cluster are", "members", "tokens", "events")),
        ("/v1/status/x", ("under /v1/status are leader, peers",)),
        ("/v1/agent/self/", ("remove the trailing slash",)),
        ("/livez/", ("remove the trailing slash",)),
        ("/v1/agent/%0A%1B[31m", ("no such path",)),
        ("/v1/agent/" + "x" * 4_000, ("no such path", "...")),
    ],
)
async def test_unknown_path_is_answered_with_existing_names(
    listener: ListenerKind, path: str, parts: tuple[str, ...]
) -> None:
    """An unknown path is answered with the names under its nearest existing parent."""
    sentence = await _explain(listener, path)
    for part in parts:
        assert part in sentence


@pytest.mark.parametrize("listener", ListenerKind)
@pytest.mark.parametrize("character", ["x", "%5C", "%00", "%C3%A9", "%F0%9F%90%9F"])
async def test_clients_can_show_the_whole_message(listener: ListenerKind, character: str) -> None:
    """No unknown path makes the message so long that the command line would cut it off."""
    parents = {rule.partition("<")[0].rpartition("/")[0] for rule in _rules(listener)}
    paths = [f"{parent}/{character * 100}/a/b/c" for parent in sorted(parents)]
    answers = [await fetch_app(_app(listener), "GET", path) for path in paths]
    messages = [answer.text for answer in answers if "no such path" in answer.text]
    assert any("under /v1/cluster are" in message for message in messages)
    assert len(max(messages, key=len)) <= ERROR_TEXT_LENGTH_MAX


async def test_unknown_path_on_the_consul_port_keeps_the_index() -> None:
    """On Consul's listener a 404 has the index that clients read."""
    for path in ("/v1/agent/foo", "/v1/jobs", "/v1/operator/raft", "/foo"):
        answer = await fetch_consul(MemoryNode(), "GET", path)
        assert (answer.status, answer.headers["content-type"]) == (404, "text/plain; charset=utf-8")
        assert int(answer.headers["x-consul-index"]) > 0
