"""The dashboard's routes. They need no token, because the files contain no data."""

from typing import Final

from quart import Blueprint

from shoal.api.http.operation import operation
from shoal.api.http.pipeline import GET_HEAD
from shoal.api.http.quart_app import make_blueprint
from shoal.api.http.request import Request
from shoal.api.http.responses import HTML_TYPE, TEXT_TYPE, Problem, Response
from shoal.api.ui.bundle import PAGE, File, load_bundle

ASSET_RULE: Final = "/ui/<path:name>"

POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
"""Allows only resources from this node, and forbids framing."""
PAGE_HEADERS: Final = (
    ("Content-Security-Policy", POLICY),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Vary", "Accept-Encoding"),
)
TO_PAGE: Final = Response(b"", 302, TEXT_TYPE, (("Location", "/ui/"), ("Vary", "Accept")))
ONE_YEAR: Final = "public, max-age=31536000, immutable"


def ui_blueprint() -> Blueprint:
    """Return /ui/ and its assets."""
    return make_blueprint(
        "ui", (("/ui", GET_HEAD, lead_to_page), ("/ui/", GET_HEAD, show_page), (ASSET_RULE, GET_HEAD, show_file))
    )


@operation(None, status=302)
def lead_to_page(request: Request) -> Response:
    """Redirect to the dashboard."""
    del request
    return TO_PAGE


@operation(None, answer=str, content_type=HTML_TYPE)
def show_page(request: Request) -> Response:
    """Serve the dashboard's HTML. Browsers must refetch it, because it links to the current assets."""
    return _answer(request, load_bundle().files[PAGE], "no-cache")


@operation(None, answer=bytes, content_type="text/javascript; charset=utf-8")
def show_file(request: Request, name: str) -> Response:
    """Serve a dashboard asset. Its path includes a hash of all assets, so it can be cached."""
    version, _, name = name.partition("/")
    bundle = load_bundle()
    if version != bundle.version or name not in bundle.files or name == PAGE:
        raise Problem(404, "NOT_FOUND", "no such dashboard file: reload /ui/")
    return _answer(request, bundle.files[name], ONE_YEAR)


def root_blueprint() -> Blueprint:
    """Return a route that redirects / to the dashboard, as Nomad does."""
    return make_blueprint("root", [("/", GET_HEAD, lead_to_page)])


def is_browser(request: Request) -> bool:
    """Return whether the client accepts HTML."""
    return "text/html" in request.headers().get("Accept", "")


def _answer(request: Request, file: File, cached: str) -> Response:
    extra = (*PAGE_HEADERS, ("Cache-Control", cached))
    if "gzip" in request.headers().get("Accept-Encoding", ""):
        return Response(file.packed, 200, file.content_type, (*extra, ("Content-Encoding", "gzip")))
    return Response(file.plain, 200, file.content_type, extra)
