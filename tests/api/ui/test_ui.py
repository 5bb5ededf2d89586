"""The page at /ui/ and its files: what browsers may do with them, and how large they are."""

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
"""All of the page, compressed."""
FETCHES: dict[str, Callable[..., Awaitable[HttpResponse]]] = {"http": fetch, "consul": fetch_consul}
NAMESPACE = "http://www.w3.org/2000/svg"


@pytest.mark.parametrize("listener", FETCHES)
async def test_page_may_load_only_what_the_node_serves(listener: str) -> None:
    """On both listeners the page is HTML that browsers ask for anew, let nobody frame, and load nothing else for."""
    answer = await FETCHES[listener](MemoryNode(), "GET", "/ui/")
    assert (answer.status, answer.headers["content-type"]) == (200, "text/html; charset=utf-8")
    policy = dict(part.strip().split(" ", 1) for part in answer.headers["content-security-policy"].split(";"))
    assert policy["default-src"] == policy["frame-ancestors"] == "'none'"
    assert {policy[kind] for kind in ("script-src", "style-src", "img-src", "connect-src")} == {"'self'"}
    assert answer.headers["referrer-policy"] == "no-referrer"
    assert answer.headers["cache-control"] == "no-cache"


async def test_files_that_the_page_names_are_kept_by_browsers() -> None:
    """Each file behind the page's links and imports is there, for good, and compressed for who accepts that."""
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
async def test_file_of_another_version_is_not_found(path: str) -> None:
    """A file that is not of this version is 404."""
    assert (await fetch(MemoryNode(), "GET", path.format(load_bundle().version))).status == 404


async def test_root_leads_browsers_to_the_page() -> None:
    """Nomad's root leads to the page, and Consul's does for browsers; programs get the agent's name."""
    answer = await fetch(MemoryNode(), "GET", "/")
    assert (answer.status, answer.headers["location"]) == (302, "/ui/")
    answer = await fetch_consul(MemoryNode(), "GET", "/", headers={"Accept": "text/html,application/xhtml+xml"})
    assert (answer.status, answer.headers["location"]) == (302, "/ui/")
    assert (await fetch_consul(MemoryNode(), "GET", "/")).text == "Consul Agent"


def test_files_are_small_and_ask_nobody_else() -> None:
    """Together the files are below their bound; none has a foreign address, inline script or inline style."""
    bundle = load_bundle()
    assert sum(len(file.packed) for file in bundle.files.values()) <= PACKED_MAX
    for name, file in bundle.files.items():
        text = file.plain.decode()
        assert not re.findall(r"(?:https?:)?//[\w.-]+\.\w+/", text.replace(NAMESPACE, "")), name
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(", text), name
    page = bundle.files[PAGE].plain.decode()
    assert not re.search(r"<style|\sstyle=|\son\w+=|<script(?![^>]*\ssrc=)", page)
