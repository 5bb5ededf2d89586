"""What a full member can do, checked from every host to every other."""

import json
from base64 import b64decode
from itertools import permutations

from tests.end_to_end.nat.internet import SETTLE_S
from tests.support.polling import wait_until


def check_events(hosts, name="deploy"):
    def senders(host):
        return sorted(event["sender"] for event in host.get(f"/v1/cluster/user-events?name={name}")["events"])

    for host in hosts:
        host.type("event", name, "x" * 8_000)
    expected = sorted(host.name for host in hosts)
    wait_until("everyone has every event", lambda: all(senders(host) == expected for host in hosts), SETTLE_S)


def check_queries(hosts):
    nodes = [word for host in hosts for word in ("--node", host.name)]
    for host in hosts:
        lines = host.type("query", "name", *nodes, "--timeout", "20s", "--json").splitlines()
        payloads = filter(None, (json.loads(line).get("payload") for line in lines))
        assert sorted(b64decode(one).decode().strip() for one in payloads) == sorted(one.name for one in hosts)


def check_messages(hosts):
    for sender, recipient in permutations(hosts, 2):
        text = f"{sender.name} to {recipient.name};" * 5_000
        sent = sender.ask("POST", "/v1/cluster/messages", body={"to": recipient.name, "text": text, "timeout": "20s"})
        assert sent.status < 300, (sender.name, recipient.name, sent.body)
        stream = recipient.ask("GET", "/v1/cluster/messages").body.decode()
        message = json.loads(stream.partition("data:")[2].splitlines()[0])
        assert (message["sender"], b64decode(message["payload"]).decode()) == (sender.name, text)


def check_catalog(hosts):
    def are_listed(expected):
        return all(len(host.get("/v1/service/sensor")) == expected for host in hosts)

    for host in hosts:
        host.type("services", "register", "sensor", "--port", "9000")
    wait_until("everyone lists every instance", lambda: are_listed(len(hosts)), SETTLE_S)
    for host in hosts:
        host.type("services", "deregister", "sensor")
    wait_until("nobody lists an instance", lambda: are_listed(0), SETTLE_S)


def check_rotation(hosts, origin, *options):
    def keys(host):
        return [key["id"] for key in json.loads(host.type("keys", "list", "--json"))]

    before = keys(origin)
    origin.type("keys", "rotate", *options)
    (new,) = keys(origin)
    assert new not in before
    wait_until("everyone has only the new key", lambda: all(keys(host) == [new] for host in hosts), SETTLE_S)


def check_everything(internet, *rotate_options):
    hosts = internet.hosts
    check_events(hosts)
    check_catalog(hosts)
    check_rotation(hosts, internet.servers[0], *rotate_options)
    check_rotation(hosts, internet.devices[0], *rotate_options)
    check_queries(hosts)
    check_messages(hosts)
