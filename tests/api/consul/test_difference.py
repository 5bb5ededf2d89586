"""The table of differences in docs/services-reference.md is accurate, and covers every request that has no route."""

import re

import pytest
from werkzeug.exceptions import HTTPException
from werkzeug.routing import MapAdapter

from tests.api.http_client import fetch_consul, make_consul_app
from tests.api.memory_node import MemoryNode
from tests.clients.client_process import CLIENTS
from tests.support import ROOT

PAGE = (ROOT / "docs" / "services-reference.md").read_text()
ROWS = re.findall(r"^\| `(GET|PUT) (/v1/[^`]+)` \| (\d{3}) \| (.+) \|$", PAGE, re.MULTILINE)
EMPTY = [path for _, path, _, why in ROWS if "`[]`" in why]

SERVED_PARTS = ("agent", "catalog", "health", "status")
"""The parts of Consul's API that Shoal implements."""
SOURCES = {
    "py-consul": ("py-consul", "consul/api/{part}.py", r"[\"'](/v1/{part}/[^\"'?]*)[\"']"),
    "python-consul": ("python-consul", "consul/base.py", r"[\"'](/v1/{part}/[^\"'?]*)[\"']"),
    "python-consul2": ("python-consul2", "consul/base.py", r"[\"'](/v1/{part}/[^\"'?]*)[\"']"),
    "npm-consul": ("npm-consul/node_modules/consul/lib", "**/*.js", r"path: \"(/{part}/[^\"]*)\""),
}
"""By client: its folder, the files in it, and how they write a path."""


@pytest.mark.parametrize(("method", "path", "status", "why"), ROWS, ids=lambda value: value[:40])
async def test_documented_difference_is_accurate(method: str, path: str, status: str, why: str) -> None:
    subject = {"Node": "n2"} if "/catalog/" in path else {"Name": "web"}
    body = subject | {"Address": "a", "Locality": {"Region": "r"}}
    target = path.replace(":7946", ":4648")  # where a member answers
    answer = await fetch_consul(MemoryNode(), method, target, body if path.endswith("register") else None)
    assert answer.status == int(status)
    if path in EMPTY:
        assert answer.json == []
        assert int(answer.headers["x-consul-index"]) > 0
    assert why


def test_docs_have_a_table_of_differences() -> None:
    assert len(ROWS) > 15
    assert len(EMPTY) == 4


@pytest.mark.parametrize("name", SOURCES)
def test_every_client_call_is_served_or_documented(name: str) -> None:
    folder, files, pattern = SOURCES[name]
    if not (CLIENTS / folder).is_dir():
        pytest.skip(f"{name} is not installed: `make clients` does it")
    listed = [re.sub(r"/(web|nobody|default)\Z", "", path.partition("?")[0]) for _, path, _, _ in ROWS]
    found = set()
    for part in SERVED_PARTS:
        for file in (CLIENTS / folder).glob(files.format(part=part)):
            found |= {path if path.startswith("/v1") else f"/v1{path}" for path in re.findall(
                pattern.format(part=part), file.read_text())}  # fmt: skip
    assert len(found) > 20
    urls = make_consul_app(MemoryNode()).url_map.bind("")
    for path in sorted(found):
        asked = re.sub(r"\{[^}]*\}|%s", "x", path)
        if not any(_is_served(urls, asked, method) for method in ("GET", "PUT")):
            assert re.sub(r"/(x)?\Z", "", asked) in listed, path


def _is_served(urls: MapAdapter, path: str, method: str) -> bool:
    try:
        urls.match(path, method)
    except HTTPException:
        return False
    return True
