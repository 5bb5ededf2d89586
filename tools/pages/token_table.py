"""The table in SECURITY.md of the routes that need a token, from the scope that each handler declares."""

from collections import defaultdict
from typing import Any

from shoal.api.openapi.document import build_document
from tests.api.http_client import make_app, make_consul_app
from tests.api.memory_node import MemoryNode

ALWAYS, WITH_ACL, NEVER = "Always", "Only with `--acl`", "No, even with `--acl`"
STUBS_TAG = "Consul, without effect"
API_NAMES = {"Cluster": "Native", "Pages": "Dashboard and API reference"}
"""By the first word of a route's OpenAPI tag, where that word is not the name of its API."""


def draw_tokens() -> str:
    """Return the table. Reads that need a token only with `--acl`, and open stubs, are summarized."""
    rows: dict[str, dict[str, dict[str, set[str]]]] = {
        need: defaultdict(lambda: defaultdict(set)) for need in (ALWAYS, WITH_ACL, NEVER)
    }
    for make in (make_app, make_consul_app):
        for path, methods in build_document(make(MemoryNode()), "", "")["paths"].items():
            for method, operation in methods.items():
                need, (tag,) = _need(operation), operation["tags"]
                is_read = method == "get" and need == WITH_ACL and not _scope(operation).endswith(":write")
                if not is_read and (need, tag) != (NEVER, STUBS_TAG):
                    api = tag.split()[0].rstrip(",")
                    rows[need][API_NAMES.get(api, api)][path].add(method.upper())
    summaries = {
        WITH_ACL: "All | Every `GET` that is not in another row",
        NEVER: "Consul | Stubs for unsupported features",
    }
    lines = ["Token required | API | Routes"]
    for need, apis in rows.items():
        for api, paths in sorted(apis.items()):
            routes = (f"`{'/'.join(sorted(methods))} {path}`" for path, methods in sorted(paths.items()))
            lines.append(f"{need} | {api} | {', '.join(routes)}")
        if need in summaries:
            lines.append(f"{need} | {summaries[need]}")
    head, *body = (f"| {line} |\n" for line in lines)
    return "".join([head, "|---|---|---|\n", *body])


def _need(operation: dict[str, Any]) -> str:
    """In OpenAPI, an empty alternative among the security requirements makes the token optional."""
    if not operation["security"]:
        return NEVER
    return WITH_ACL if {} in operation["security"] else ALWAYS


def _scope(operation: dict[str, Any]) -> str:
    return str(operation["security"][-1]["token"][0])
