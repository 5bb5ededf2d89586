"""The table in SECURITY.md of the routes that need no token, from the scope that each handler declares."""

from collections import defaultdict

from shoal.api.openapi.document import build_document
from tests.api.http_client import make_app, make_consul_app
from tests.api.memory_node import MemoryNode

STUBS_TAG = "Consul, without effect"
API_NAMES = {"Cluster": "Native", "Pages": "Dashboard and API reference"}
"""By the first word of a route's OpenAPI tag, where that word is not the name of its API."""


def draw_tokens() -> str:
    """Return the table. Open stubs are summarized in one row."""
    apis: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for make in (make_app, make_consul_app):
        for path, methods in build_document(make(MemoryNode()), "", "")["paths"].items():
            for method, operation in methods.items():
                (tag,) = operation["tags"]
                if not operation["security"] and tag != STUBS_TAG:
                    api = tag.split()[0].rstrip(",")
                    apis[API_NAMES.get(api, api)][path].add(method.upper())
    lines = ["| API | Routes |", "|---|---|"]
    for api, paths in sorted(apis.items()):
        routes = (f"`{'/'.join(sorted(methods))} {path}`" for path, methods in sorted(paths.items()))
        lines.append(f"| {api} | {', '.join(routes)} |")
    lines.append("| Consul | Stubs for unsupported features |")
    return "\n".join(lines) + "\n"
