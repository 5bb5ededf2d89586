"""Any request to any route gets a status below 500, and an error is one line."""

import json

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from tests.api.http_client import ADMIN, HttpResponse, fetch
from tests.api.memory_node import MemoryNode
from tests.api.route_table import ROUTES, STREAMS, concrete
from tests.support.effort import examples

pytestmark = pytest.mark.slow

SENTENCE_LENGTH_MAX = 400
ROTATE = "/v1/cluster/keys/rotate"

_segments = st.one_of(
    st.sampled_from(["n2", "n2.global", "%00", "%ff", "%2F", "..", ".", "%", "%zz", "%F0%9F%90%9F", "0000000b", "~"]),
    st.text("abz09%./~-_ \x00\u00e9", max_size=12),
)
_values = st.one_of(
    st.sampled_from(["", "1", "true", "True", "maybe", "-1", "15", "5s", "%ff", "%00", "127.0.0.1", "[::1", "9" * 40]),
    st.text("ab1:%+&=;\x00 ", max_size=20),
)
_names = st.sampled_from(
    ["address", "node", "prune", "pretty", "stale", "wait", "index", "type", "format", "stay", "force", "token", "x"]
)
_queries = st.lists(st.tuples(_names, _values), max_size=5).map(lambda pairs: "&".join(f"{a}={b}" for a, b in pairs))
_FIELDS = ("set", "delete", "key", "name", "scopes", "expires_in", "a")
_bodies = st.one_of(
    st.just(b""),
    st.binary(max_size=80),
    st.recursive(
        st.one_of(st.none(), st.booleans(), st.integers(), st.floats(), st.text(max_size=8)),
        lambda inner: st.one_of(
            st.lists(inner, max_size=3),
            st.dictionaries(st.sampled_from(_FIELDS), inner, max_size=3),
        ),
        max_leaves=6,
    ).map(lambda value: json.dumps(value).encode()),
)
_headers = st.fixed_dictionaries(
    {},
    optional={
        "Content-Type": st.sampled_from(
            ["application/json", "text/plain; charset=nonsense", "multipart/form-data", ""]
        ),
        "Last-Event-ID": _values,
        "Host": st.sampled_from(["localhost", "127.0.0.1:1", "[::1]", "evil", "[", ":", "\xff"]),
        "Origin": st.sampled_from(["null", "http://127.0.0.1:4646", "\xff"]),
        "Expect": st.just("x"),
        "Cookie": st.just("\xff=\xfe; ;;"),
        "Accept-Encoding": st.just("\xff"),
        "Range": st.just("bytes=9-1"),
        "If-None-Match": st.just("*"),
    },
)
_methods = st.sampled_from(["GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT", "BREW"])


def _check(answer: HttpResponse) -> None:
    assert answer.status < 500
    if answer.status >= 400:
        assert "\n" not in answer.text
        assert 0 < len(answer.text) <= SENTENCE_LENGTH_MAX
        assert "Traceback" not in answer.text
        if answer.headers["content-type"] == "application/json":
            assert set(answer.json) == {"error", "code"}


@settings(max_examples=examples(150), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    rule=st.sampled_from(sorted(set(ROUTES) - {*STREAMS, "/v1/event/stream", "/v1/agent/monitor"})),
    segment=_segments,
    method=_methods,
    query=_queries,
    headers=_headers,
    body=_bodies,
    is_admin=st.booleans(),
)
@example(rule=ROTATE, segment="", method="POST", query="", headers={}, body=b"", is_admin=True)
async def test_fuzz_known_routes(
    rule: str, segment: str, method: str, query: str, headers: dict[str, str], body: bytes, is_admin: bool
) -> None:
    """No method, query, header or body causes an internal error on a known route."""
    path = concrete(rule, segment)
    # A rotation waits for the other members until a deadline, and a MemoryNode's clock stands still.
    node = MemoryNode(1 if rule == ROTATE else 3)
    _check(await fetch(node, method, f"{path}?{query}", {**headers, **(ADMIN if is_admin else {})}, body))


@settings(max_examples=examples(50), deadline=None)
@given(path=st.text(max_size=30), method=_methods, query=_queries)
async def test_fuzz_any_path(path: str, method: str, query: str) -> None:
    """No path causes an internal error."""
    target = path.encode("utf-8", "replace").decode().replace("?", "")
    _check(await fetch(MemoryNode(), method, f"/{target}?{query}"))


@settings(max_examples=examples(50), deadline=None)
@given(index=st.text("x-+.%&\x00\u00e9", min_size=1, max_size=8))
async def test_fuzz_event_index(index: str) -> None:
    """No malformed index opens or breaks the stream of events."""
    answer = await fetch(MemoryNode(), "GET", "/v1/cluster/events", {"Last-Event-ID": index.replace("\x00", "?")})
    _check(answer)
    assert answer.status == 400
