"""The dashboard and its assets: security headers, caching and size."""

import gzip
import re
from collections.abc import Awaitable, Callable

import pytest

from shoal.api.ui.bundle import PAGE, load_bundle
from tests.api.http_client import HttpResponse, fetch, fetch_consul
from tests.api.memory_node import (
    MemoryNode,
)

PACKED_MAX = 120 * 1024
"""The compressed size of the whole dashboard."""
FETCHES: dict[str, Callable[..., Awaitable[HttpResponse]]] = {"http": fetch, "consul": fetch_consul}
NAMESPACE = "http://www.w3.org/2000/svg"


@pytest.mark.parametrize("listener", FETCHES)
async def test_dashboard_has_strict_security_headers(listener: str) -> None:
    """On both listeners, browsers must revalidate it, and may not frame it or load from other origins."""
    answer = await FETCHES[listener](MemoryNode(), "GET", "/ui/")
    assert (answer.status, answer.headers["content-type"]) == (200, "text/html; charset=utf-8")
    policy = dict(part.strip().split(" ", 1) for part in answer.headers["content-security-policy"].split(";"))
    assert policy["default-src"] == policy["frame-ancestors"] == "'none'"
    assert {policy[kind] for kind in ("script-src", "style-src", "img-src", "connect-src")} == {"'self'"}
    assert answer.headers["referrer-policy"] == "no-referrer"
    assert answer.headers["cache-control"] == "no-cache"


@pytest.mark.slow
async def test_linked_assets_are_immutable_and_compressed() -> None:
    page = (await fetch(MemoryNode(), "GET", "/ui/")).text
    paths = re.findall(r'(?:href|src)="(/ui/[^"]+)"', page)
    assert {path.rpartition(".")[2] for path in paths} == {"css", "js", "svg"}
    folder = paths[0].rpartition("/")[0]
    imports = {
        name for file in load_bundle().files.values() for name in re.findall(rb'from "\./(\w+\.js)"', file.plain)
    }
    for path in (*paths, *(f"{folder}/{name.decode()}" for name in imports)):
        plain = await fetch(MemoryNode(), "GET", path)
        packed = await fetch(MemoryNode(), "GET", path, headers={"Accept-Encoding": "gzip, br"})
        assert plain.status == 200
        assert "immutable" in plain.headers["cache-control"]
        assert packed.headers["content-encoding"] == "gzip"
        assert gzip.decompress(packed.body) == plain.body


@pytest.mark.parametrize("path", ["/ui/main.js", "/ui/0000000000000000/main.js", "/ui/{}/no.js", "/ui/{}/index.html"])
async def test_asset_of_another_version_returns_404(path: str) -> None:
    assert (await fetch(MemoryNode(), "GET", path.format(load_bundle().version))).status == 404


async def test_root_redirects_browsers_to_the_dashboard() -> None:
    """On Consul's listener, other clients get the agent's name."""
    answer = await fetch(MemoryNode(), "GET", "/")
    assert (answer.status, answer.headers["location"]) == (302, "/ui/")
    answer = await fetch_consul(MemoryNode(), "GET", "/", headers={"Accept": "text/html,application/xhtml+xml"})
    assert (answer.status, answer.headers["location"]) == (302, "/ui/")
    assert (await fetch_consul(MemoryNode(), "GET", "/")).text == "Consul Agent"


def test_assets_are_small_and_self_contained() -> None:
    """They fit the size budget, and have no external URLs, inline scripts or inline styles."""
    bundle = load_bundle()
    assert sum(len(file.packed) for file in bundle.files.values()) <= PACKED_MAX
    for name, file in bundle.files.items():
        text = file.plain.decode()
        assert not re.findall(r"(?:https?:)?//[\w.-]+\.\w+/", text.replace(NAMESPACE, "")), name
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(", text), name
    page = bundle.files[PAGE].plain.decode()
    assert not re.search(r"<style|\sstyle=|\son\w+=|<script(?![^>]*\ssrc=)", page)
