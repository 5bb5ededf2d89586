"""The shortcut that gives a URL an instance's address relies on the library's internals, so it must match its API."""

import httpx
import httpx2
import pytest

from shoal.discovery.endpoint import Endpoint
from shoal.discovery.routing import _redirect


@pytest.mark.parametrize("library", [httpx, httpx2])
@pytest.mark.parametrize("endpoint", [Endpoint("10.0.0.1", 8001), Endpoint("::1", 443), Endpoint("Db.Example", 0)])
@pytest.mark.parametrize("text", ["http://web.service.consul", "https://me:pw@web.service.consul:9/a%2Fb?c=%20#d"])
def test_shortcut_gives_the_same_url_as_the_library(library, endpoint, text):
    url = library.URL(text)
    expected = url.copy_with(host=endpoint.host, port=url.port or endpoint.port or None)
    redirected = _redirect(library, url, endpoint)
    assert (str(redirected), redirected.raw_host, redirected.port) == (str(expected), expected.raw_host, expected.port)
    assert str(url) == text
