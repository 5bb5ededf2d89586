"""A response that reuses the entries of unchanged nodes equals one that is built from scratch."""

from random import Random

import pytest

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.external import Part
from tests.api.http_client import fetch_app
from tests.shoal.agent.catalog_harness import AUTHORS, CatalogHarness

PATH = "/v1/health/service/web"
QUERIES = ("", "passing", "tag=x&pretty", "node-meta=rack:r1", "filter=Service.ID==a")


def populated():
    harness = CatalogHarness()
    for who in range(3):
        harness.put_member(who, f"n{who + 1}")
        harness.put_service(who, "a", "web")
    return harness, harness.apps()[0]


def change(harness, choose):
    who = choose((1, 2))
    act, *arguments = choose(
        [
            (harness.put_service, choose("ab"), choose(("web", "Web", "db")), choose("xy")),
            (harness.remove_service, "b"),
            (harness.put_check, choose("cd"), choose(list(CheckStatus)), choose(("", "a", "b"))),
            (harness.remove_check, "c"),
            (lambda who: harness.put_member(who, choose(("n2", "N2", "ext")), rack=choose(("r1", "r2"))),),
            (harness.fail,),
            (harness.put_external_entry, "ext", Part.NODE, choose(("10.0.0.1", "10.0.0.2"))),
            (harness.put_external_entry, "ext", choose((Part.SERVICE, Part.CHECK)), "web"),
        ]
    )
    act(who, *arguments)


@pytest.mark.slow
async def test_reused_entries_are_current():
    harness, app = populated()
    rng = Random(1)
    for step in range(40):
        change(harness, rng.choice)
        for query in rng.sample(QUERIES, 3):
            reused = await fetch_app(app, "GET", f"{PATH}?{query}")
            fresh = await fetch_app(app, "GET", f"{PATH}?{query}&near=unknown-{step}")  # same order, never cached
            assert (reused.status, reused.body) == (200, fresh.body)


async def test_only_the_changed_node_is_read_again(monkeypatch):
    harness, app = populated()
    await fetch_app(app, "GET", PATH)
    read = []
    offer = harness.view.offer
    monkeypatch.setattr(harness.view, "offer", lambda name, id: read.append(id) or offer(name, id))
    harness.put_check(1, "c", CheckStatus.WARNING, "a")
    assert b"warning" in (await fetch_app(app, "GET", PATH)).body
    assert read == [AUTHORS[1].id]
