"""The responses from which `shoal config monitoring` learns about a cluster."""

from typing import Any

from tests.shoal.cli.fake_agent import FakeAgent, listing, member


def target(number: int, datacenter: str = "dc1", status: str = "alive", scheme: str = "http") -> dict[str, Any]:
    """Return an agent as in the response of /v1/cluster/targets. A lower number is an older agent."""
    labels = {
        "__meta_shoal_node": f"n{number}",
        "__meta_shoal_node_id": f"{number:026}",
        "__meta_shoal_datacenter": datacenter,
        "__meta_shoal_node_status": status,
        "__scheme__": scheme,
    }
    return {"targets": [f"10.0.0.{number}:4646"], "labels": labels}


def describe_cluster(
    agent: FakeAgent, targets: list[dict[str, Any]], *omitted: str, acl: bool = False, operator_key: bool = False
) -> None:
    """Make the agent report these targets, and other members that offer no metrics. It accepts no admin requests."""
    members = [member(one["labels"]["__meta_shoal_node_id"], "n1") for one in targets]
    members += [member(name, name) for name in omitted]
    agent.answer("GET /v1/cluster/targets", targets)
    agent.answer("GET /v1/cluster/members", listing(*members))
    agent.answer("GET /v1/cluster/status", {"security": {"acl": acl, "operator_key": operator_key}})
    agent.answer("GET /v1/agent/servers", ["10.0.0.1:7946"])
    agent.answer("GET /v1/cluster/keys", {"error": "Permission denied"}, 403)
