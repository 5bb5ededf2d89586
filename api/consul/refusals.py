"""The answers of Consul where no route matches: 404 with the index, 405 with the methods, 301 to a prefix.

A Consul's 404 is empty. Here it says what there is instead, since the CLI shows the body in brackets.
"""

from http import HTTPStatus

from quart import Response, request
from quart_trio import QuartTrio
from werkzeug.exceptions import HTTPException, MethodNotAllowed, NotFound

from shoal.api.consul.messages import QUERY_BAD
from shoal.api.consul.tenancy import tenancy_errors
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.node import NodeView
from shoal.api.http.not_found import Absence
from shoal.api.http.query import find_bad_escape
from shoal.api.http.responses import TEXT_TYPE, is_native
from shoal.api.http.validation import METHOD, DialectCheck, RequestRefusal, Scope
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest


def make_dialect_check(app: QuartTrio) -> DialectCheck:
    """Return a check that rejects a malformed query, or a request for another tenant, before any route of Consul's.

    A path without a route is 404 or a redirection whatever its query, and our own routes check their own.
    """
    urls = app.url_map.bind("")

    def check(scope: Scope) -> RequestRefusal | None:
        path, refusal = scope["path"], _find_refusal(scope)
        if refusal is None or path == "/" or is_native(path) or not urls.allowed_methods(path):
            return None
        return refusal

    return check


def _find_refusal(scope: Scope) -> RequestRefusal | None:
    if bad := find_bad_escape(scope["query_string"]):
        return RequestRefusal(HTTPStatus.INTERNAL_SERVER_ERROR, "FAILED", QUERY_BAD.format(quote(bad)))
    try:
        error = next(tenancy_errors(scope["path"], scope["query_string"], scope["headers"]), None)
    except InvalidRequest as invalid:
        error = str(invalid)
    return None if error is None else RequestRefusal(HTTPStatus.BAD_REQUEST, "INVALID_REQUEST", error)


class ConsulRefusals:
    """Consul's answers to unknown paths and wrong methods; the native routes have their own."""

    def __init__(self, app: QuartTrio, view: NodeView, absence: Absence) -> None:
        """`app` has all its routes already."""
        self._view = view
        self._absence = absence
        self._prefixes = frozenset(
            rule.rule.partition("<")[0] for rule in app.url_map.iter_rules() if "/<rest" in rule.rule
        )

    def answer(self, error: HTTPException) -> Response | None:
        """Return the answer, or None for the one that all dialects share."""
        if is_native(request.path):
            return None
        if isinstance(error, MethodNotAllowed):
            return _answer_method(error)
        if isinstance(error, NotFound):
            return self._answer_not_found()
        return None

    def _answer_not_found(self) -> Response:
        if request.path + "/" in self._prefixes:
            query = request.scope["query_string"].decode("ascii", "replace")
            target = f"{request.path}/?{query}" if query else f"{request.path}/"
            body = self._absence.explain_other(request.path).encode()  # for Nomad's clients, which do not follow
            return Response(body, HTTPStatus.MOVED_PERMANENTLY, {"Location": target, "Content-Type": TEXT_TYPE})
        # clients read the index of every 404, and fail without it
        index = str(max(1, self._view.catalog.index(TopicWatch("nodes"))))
        sentence = self._absence.explain(request.path).encode(errors="replace")
        return Response(sentence, HTTPStatus.NOT_FOUND, {"X-Consul-Index": index, "Content-Type": TEXT_TYPE})


def _answer_method(error: MethodNotAllowed) -> Response:
    methods = sorted({*(error.valid_methods or ())} - {"OPTIONS"})
    allow = {"Allow": ",".join(["OPTIONS", *methods]), "Content-Type": TEXT_TYPE}
    if request.method == "OPTIONS":
        return Response(b"", HTTPStatus.OK, allow)
    return Response(
        f"method {request.scope.get(METHOD, request.method)} not allowed".encode(), HTTPStatus.METHOD_NOT_ALLOWED, allow
    )
