"""Record the responses of real agents on every route, for a `diff` before and after a change.

`python -m tools.record_responses FILE` writes each response's status, headers and body as a line of JSON. Values that
vary between runs (IDs, keys, times, ports, measurements) are replaced by placeholders.
"""

import json
import re
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.api.read_routes import GIVEN
from tests.api.route_table import ARGUMENTS, CONSUL_ROUTES, ROUTES, concrete
from tests.support.consul_cluster import CONSUL, consul_port
from tests.support.http import connect
from tests.support.polling import wait_until

TIMEOUT_S = 15.0
STREAMS = (
    "/v1/cluster/events",
    "/v1/cluster/queries",
    "/v1/cluster/messages",
    "/v1/cluster/logs",
    "/v1/agent/monitor",
    "/v1/event/stream",
)
"""Responses without an end: only their heads are compared."""
ENDS = {"/v1/cluster/leave", "/v1/agent/leave", "/v1/peers/self", "/v1/cluster/keys/rotate"}
"""Requests made only without a token, because with one they would end the agents or replace their keys."""
MEASURED = re.compile(r"/metrics$|/host$|/self$|/coordinate/")
"""Routes whose numbers are measurements."""

CLOSED = "<closed address>"
"""Stands for a port that the recorder holds without listening, so that a join reaches no other program."""
JOIN = "/v1/agent/join/<rest:address>"

SERVICES: tuple[dict[str, Any], ...] = (
    {"Name": "web", "ID": "web-1", "Port": 8080, "Tags": ["v1", "blue"], "Meta": {"owner": "ops"}},
    {"Name": "web", "ID": "web-2", "Port": 8081, "Address": "10.0.0.7", "Check": {"TTL": "90m", "Status": "passing"}},
    {"Name": "db", "Check": {"TTL": "90m", "Notes": "a note"}, "Weights": {"Passing": 3, "Warning": 1}},
)
CHECKS: tuple[dict[str, Any], ...] = (
    {"Name": "mem", "ID": "mem", "TTL": "90m"},
    {"Name": "web alive", "ID": "alive", "ServiceID": "web-1", "TTL": "90m", "Status": "warning"},
)
EXTERNAL = {"Node": "printer", "Address": "10.0.0.9", "Service": {"Service": "print", "Port": 631}}
BODIES: dict[str, tuple[Any, ...]] = {
    "/v1/agent/service/register": ({"Name": "new", "Port": 1}, {"Name": ""}, {"Port": "x"}, []),
    "/v1/agent/check/register": ({"Name": "new", "TTL": "90m"}, {"Name": "new"}, {"TTL": 3}),
    "/v1/agent/check/update/<rest:check_id>": ({"Status": "warning", "Output": "half full"}, {"Status": "lost"}),
    "/v1/catalog/register": (EXTERNAL, {"Node": "printer"}),
    "/v1/catalog/deregister": ({"Node": "printer"}, {}),
    "/v1/cluster/tags": ({"set": {"rack": "r1"}}, {"set": {"rack": 1}}, {"colour": "red"}),
    "/v1/cluster/tokens": ({"name": "reader", "scopes": ["node:read"]}, {"name": "reader", "scopes": ["all"]}),
    "/v1/cluster/user-events": ({"name": "deploy", "text": "v2"}, {"name": "deploy", "payload": "*"}),
    "/v1/cluster/keys": ({}, {"key": "short"}),
    "/v1/cluster/revocations": ({"id": "short"},),
    "/v1/cluster/license": ({"license": "none"},),
    "/v1/peers": ({"address": CLOSED}, {"address": ""}, {}),
    "/v1/peers/<path:peer_id>": ({"display_name": "second"}, {"colour": "red"}),
}
"""The bodies that are sent to a route, in addition to none."""

Said = tuple[str, str, str, Any, bool]
"""App, method, target, body, and whether the admin token is sent."""


def requests(ids: dict[str, str]) -> Iterator[Said]:
    """Return the requests to make: first all that read, then all that change something."""
    apps = {"http": ROUTES, "consul": CONSUL_ROUTES}
    for reads in (True, False):
        for app, routes in apps.items():
            for rule, methods in routes.items():
                for method in methods:
                    if (method == "GET") is reads:
                        yield from _of_route(app, method, rule, ids)


def _of_route(app: str, method: str, rule: str, ids: dict[str, str]) -> Iterator[Said]:
    given = {**GIVEN, "/v1/peers/<path:peer_id>": ids["n2"], JOIN: CLOSED}
    query = f"?address={CLOSED}" if rule == "/v1/agent/servers" else ARGUMENTS.get(rule, "")
    there, nowhere = (concrete(rule, segment) + query for segment in (given.get(rule, "web"), "nobody"))
    yield app, method, there, None, False
    if rule in ENDS:
        return
    yield app, method, there, None, True
    if method != "GET":
        for body in BODIES.get(rule, ()):
            yield app, method, there, body, True
    if nowhere != there and rule != JOIN:  # it would look up the name
        yield app, method, nowhere, None, True


def start(cluster: Cluster) -> None:
    """Start three agents one after the other: members are listed in the order of their ids, which begin with a time."""
    cluster.make("n1", "--offer-metrics").start()
    for name in ("n2", "n3"):
        cluster.make(name).start(join=[cluster.seed.gossip])
    cluster.wait_all_alive()


def fill(agent: AgentProcess) -> None:
    """Register services and checks."""
    for body in SERVICES:
        ask(agent, "consul", "PUT", "/v1/agent/service/register", body, has_token=True)
    for body in CHECKS:
        ask(agent, "consul", "PUT", "/v1/agent/check/register", body, has_token=True)
    ask(agent, "consul", "PUT", "/v1/catalog/register", EXTERNAL, has_token=True)


def ask(agent: AgentProcess, app: str, method: str, target: str, body: Any, *, has_token: bool) -> dict[str, Any]:
    """Make a request; return status, headers and body of the answer."""
    with closing(connect(consul_port(agent) if app == "consul" else agent.http_bind, TIMEOUT_S)) as connection:
        headers = {"Authorization": f"Bearer {agent.token}"} if has_token else {}
        connection.request(method, target, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        is_stream = target.startswith(STREAMS) and response.status == 200
        text = "" if is_stream else response.read().decode()
        return {"status": response.status, "headers": sorted(response.getheaders()), "body": text}


class Names:
    """Replaces what differs from one start to the next by names."""

    def __init__(self, cluster: Cluster) -> None:
        self._known: dict[str, str] = {}
        for agent in cluster.agents:
            identity = agent.get("/v1/cluster/identity")
            for key, value in {**identity, **agent.listening, "token": agent.token, "pid": agent.pid}.items():
                text = str(value)
                if len(text) > 4 and text not in ("127.0.0.1", agent.name):
                    self._known.setdefault(text, f"<{agent.name} {key}>")
                if re.fullmatch(r"127\.0\.0\.1:\d+|http://\S+:\d+", text):
                    self._known.setdefault(text.rsplit(":", 1)[1], f"<{agent.name} {key} port>")
        self._known[str(cluster.directory)] = "<directory>"
        self._patterns = [
            (re.compile(r"[0-7][0-9A-HJKMNP-TV-Z]{25}"), "<id>"),
            (re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"), "<uuid>"),
            (re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"), "<time>"),
            (re.compile(r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT"), "<date>"),
            (re.compile(r"(?<![\w.-])-?\d+\.\d+(e-?\d+)?(?![\w.])"), "<number>"),
            (re.compile(r"shoal-[\w-]{20,}"), "<token>"),
            (re.compile(r"(?<![\w.])[0-9a-f]{8}(?![\w.])|[0-9a-f]{16,}"), "<hex>"),
            (re.compile(r"(?<![\w.-])\d{5,}(?![\w.])"), "<large>"),
        ]

    def replace(self, text: str, *, is_measured: bool) -> str:
        """Return a text that is the same after each start."""
        for value in sorted(self._known, key=len, reverse=True):
            text = re.sub(rf"(?<!\d){re.escape(value)}(?!\d)", self._known[value], text)
        for pattern, name in self._patterns:
            text = pattern.sub(name, text)
        return re.sub(r"(?<![\w.<])\d+(?![\w.>])|<large>", "<n>", text) if is_measured else text


def record(cluster: Cluster, closed: str) -> Iterator[str]:
    """Make every request to the first agent; return a line for each answer."""
    first = cluster.seed
    for agent in cluster.agents[:2]:
        fill(agent)
    wait_until("it knows all services, and has probed all members", lambda: _is_settled(first))
    names = Names(cluster)
    for app, method, target, body, has_token in requests({agent.name: agent.id for agent in cluster.agents}):
        sent = json.loads(json.dumps(body).replace(CLOSED, closed))
        answer = ask(first, app, method, target.replace(CLOSED, closed), sent, has_token=has_token)
        headers = [[name, value] for name, value in answer["headers"] if name.lower() != "content-length"]
        line = {"request": [app, method, target, body, has_token], **answer, "headers": headers}
        is_measured = bool(MEASURED.search(target.partition("?")[0]))
        line["body"] = names.replace(answer["body"].replace(closed, CLOSED), is_measured=is_measured)
        yield names.replace(json.dumps(line), is_measured=False)


def _is_settled(agent: AgentProcess) -> bool:
    instances = sum(service["instances"] for service in agent.get("/v1/cluster/services")["services"])
    probed = sum(member["rtt_s"] is not None for member in agent.get("/v1/cluster/members")["members"])
    return instances == 2 * len(SERVICES) + 2 and probed == 2


def main() -> None:
    """Write all answers to the file that is named."""
    with tempfile.TemporaryDirectory() as directory, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        cluster = Cluster(Path(directory), ("--profile", "local", *CONSUL))
        try:
            start(cluster)
            Path(sys.argv[1]).write_text("\n".join(record(cluster, f"127.0.0.1:{closed.getsockname()[1]}")) + "\n")
        finally:
            cluster.take_down()


if __name__ == "__main__":
    main()
