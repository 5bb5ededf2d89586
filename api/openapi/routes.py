"""/openapi.json and /docs. They need no token, and are generated on first use."""

from functools import cache
from pathlib import Path
from typing import Any, Final

from jinja2 import Environment
from quart import Blueprint
from quart_trio import QuartTrio

from shoal.api.http.encoding import encode_json, prettify
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import GET_HEAD
from shoal.api.http.quart_app import make_blueprint
from shoal.api.http.request import Request
from shoal.api.http.responses import HTML_TYPE, Response
from shoal.api.openapi.document import build_document, prepare_document
from shoal.api.openapi.parameters import PRETTY
from shoal.api.openapi.schema import describe_type
from shoal.api.ui.bundle import load_bundle
from shoal.api.ui.routes import PAGE_HEADERS

_TEMPLATE: Final = Path(__file__).with_name("docs.html").read_text("utf-8")
"""Read at import, because an upgrade may replace the file before the first request."""


def documentation_blueprint(app: QuartTrio, title: str, version: str) -> Blueprint:
    """Return /openapi.json and /docs, which describe all routes that the app has once it is served."""
    prepare_document(app)
    document = cache(lambda: build_document(app, title, version))
    encoded = cache(lambda: encode_json(document()))
    page = cache(lambda: _render(document()))

    @operation(None, PRETTY, answer=dict[str, Any])
    def show_document(request: Request) -> Response:
        """Describe all routes of this listener, as OpenAPI 3.1."""
        return Response(prettify(encoded()) if request.query().is_pretty else encoded())

    @operation(None, answer=str, content_type=HTML_TYPE)
    def show_page(_request: Request) -> Response:
        """Show this listener's API reference as a web page."""
        return page()

    return make_blueprint("documentation", (("/openapi.json", GET_HEAD, show_document), ("/docs", GET_HEAD, show_page)))


def _render(document: dict[str, Any]) -> Response:
    page = Environment(autoescape=True, trim_blocks=True, lstrip_blocks=True).from_string(_TEMPLATE)
    shown = page.render(document=document, describe_type=describe_type, assets=f"/ui/{load_bundle().version}")
    return Response(shown.encode(), 200, HTML_TYPE, PAGE_HEADERS)
