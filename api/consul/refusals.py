"""The answers of Consul where no route matches: 404 with the index, 405 with the methods, 301 to a prefix.

A Consul's 404 is empty. Here it says what there is instead, since the CLI shows the body in brackets.
"""

from collections.abc import Sequence

from shoal.api.consul.messages import QUERY_BAD
from shoal.api.consul.tenancy import tenancy_errors
from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.http.not_found import Absence
from shoal.api.http.pipeline import HttpApp
from shoal.api.http.request import Request, find_bad_escape
from shoal.api.http.responses import TEXT_TYPE, Problem, Response, is_native
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest


def check_request(request: Request) -> None:
    """Reject a malformed query, or a request for another tenant. The native routes check their own queries."""
    if request.path == "/" or is_native(request.path):
        return
    if bad := find_bad_escape(request.raw_query):
        raise Problem(500, "FAILED", QUERY_BAD.format(quote(bad)))
    for error in tenancy_errors(request.path, request.raw_query, request.scope["headers"]):
        raise InvalidRequest(error)


class ConsulRefusals:
    """Consul's answers to unknown paths and wrong methods; the native routes have their own."""

    def __init__(self, app: HttpApp, view: Facade, absence: Absence) -> None:
        """`app` has all its routes already."""
        self._view = view
        self._absence = absence
        self._prefixes = frozenset(
            rule.rule.partition("<")[0] for rule in app.url_map.iter_rules() if "/<rest" in rule.rule
        )

    def respond(self, request: Request, allowed: Sequence[str]) -> Response:
        """Respond to a request without a route; `allowed` are the methods that its path has."""
        if is_native(request.path):
            return self._absence.respond(request, allowed)
        if allowed:
            allow = (("Allow", ",".join(dict.fromkeys(("OPTIONS", *allowed)))),)
            if request.method == "OPTIONS":
                return Response(b"", 200, TEXT_TYPE, allow)
            return Response(f"method {request.method} not allowed".encode(), 405, TEXT_TYPE, allow)
        if request.path + "/" in self._prefixes:
            body = self._absence.explain_other(request.path).encode()  # for Nomad's clients, which do not follow
            return Response(body, 301, TEXT_TYPE, (("Location", request.with_query(f"{request.path}/")),))
        # clients read the index of every 404, and fail without it
        index = str(max(1, self._view.catalog.index(TopicWatch("nodes"))))
        message = self._absence.explain(request.path).encode(errors="replace")
        return Response(message, 404, TEXT_TYPE, (("X-Consul-Index", index),))
