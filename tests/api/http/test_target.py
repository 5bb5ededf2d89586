"""Targets: what is cleaned, what is refused, and that an id may have any characters."""

import pytest

from shoal.api.http.validation import PathCleaner
from tests.api.http_client import fetch, fetch_consul
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot

CLEANER = PathCleaner(("/v1/agent/service/", "/v1/agent/service/deregister/", "/v1/kv/"))


@pytest.mark.parametrize(
    ("asked", "clean"),
    [
        ("/v1/agent/self", "/v1/agent/self"),
        ("//v1/agent/self", "/v1/agent/self"),
        ("/v1//agent///self", "/v1/agent/self"),
        ("/v1/./agent/../agent/self", "/v1/agent/self"),
        ("/../v1/agent/self", "/v1/agent/self"),
        ("//", "/"),
        ("/v1/agent/service//web", "/v1/agent/service/web"),
        ("/v1//agent/service/web", "/v1/agent/service/web"),
        ("/v1/agent/service//deregister//web", "/v1/agent/service/deregister/web"),
        ("/v1/agent/service/deregister/http://a//b/./c/..", "/v1/agent/service/deregister/http://a//b/./c/.."),
        ("/v1/agent/service/a//b", "/v1/agent/service/a//b"),
        ("/v1/agent/service/%2F%2Fa", "/v1/agent/service/%2F%2Fa"),
        ("/v1/kv/a//", "/v1/kv/a//"),
        ("/v1/kv/", "/v1/kv/"),
        ("/v1/kv//", "/v1/kv/"),
        ("/v1/kv/.hidden", "/v1/kv/.hidden"),
        ("/v1/agent/self/", "/v1/agent/self/"),
        ("/v1/agent//self/", "/v1/agent/self/"),
        ("/.well-known/x", "/.well-known/x"),
    ],
)
def test_path_is_cleaned_up_to_the_id(asked: str, clean: str) -> None:
    """Empty and dot segments are removed, but not those of an id; a clean path stays as it is."""
    assert CLEANER.clean(asked.encode()) == clean.encode()
    assert CLEANER.clean(clean.encode()) == clean.encode()


@pytest.mark.parametrize("path", ["/a%zz", "/%", "/a%2", "/%%20", "/v1/kv/%G0"])
async def test_percent_without_hex_digits_is_refused(path: str) -> None:
    """A percent sign that is no escape is 400, in one sentence, on both listeners."""
    for answer in (await fetch(MemoryNode(), "GET", path), await fetch_consul(MemoryNode(), "GET", path)):
        assert answer.status == 400
        assert "a percent sign must be followed by two hex digits" in answer.text


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_unclean_path_redirects_a_reader(method: str) -> None:
    """A GET of an unclean path is redirected to the clean one, with its query."""
    answer = await fetch_consul(MemoryNode(), method, "//v1/agent/self?pretty&x=%20")
    assert (answer.status, answer.headers["location"]) == (301, "/v1/agent/self?pretty&x=%20")


@pytest.mark.parametrize("method", ["PUT", "POST", "DELETE"])
async def test_unclean_path_is_not_found_for_writes(method: str) -> None:
    """Other methods on an unclean path are 404: a redirected client would lose its method or its body."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch_consul(view, method, "/v1/agent//join/a")
    assert answer.status == 404
    assert "/v1/agent/join/a" in answer.text
    assert snapshot(view) == before


@pytest.mark.slow
@pytest.mark.parametrize("method", ["get", "Get", "put", "gEt", "post"])
async def test_method_is_case_sensitive(method: str) -> None:
    """A method in lower case is 405."""
    view = MemoryNode()
    before = snapshot(view)
    for path in ("/v1/agent/self", "/v1/agent/join/x", "/livez"):
        assert (await fetch_consul(view, method, path)).status == 405
        assert (await fetch(view, method, "/v1/agent/members")).status == 405
    assert snapshot(view) == before


async def test_every_answer_forbids_sniffing() -> None:
    """Every answer forbids content sniffing, whether from a route, validation or the router."""
    targets = (
        "/v1/agent/members",
        "/v1/catalog/services",
        "/v1/agent/check/pass/x",
        "//v1",
        "/%zz",
        "/nothing",
        "/metrics",
    )
    for target in targets:
        answer = await fetch_consul(MemoryNode(), "GET", target)
        assert answer.headers["x-content-type-options"] == "nosniff", target


async def test_refused_method_is_named_as_written() -> None:
    """Consul's refusal quotes a method as the client wrote it."""
    answer = await fetch_consul(MemoryNode(), "get", "/v1/agent/self")
    assert (answer.text, answer.headers["allow"]) == ("method get not allowed", "OPTIONS,GET")
