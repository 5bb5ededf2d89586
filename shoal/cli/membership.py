"""Commands that change the cluster: join, leave, force-leave, tags."""

import click

from shoal.api.native.answers import MemberAnswer, MembersAnswer
from shoal.cli.completion import complete_members
from shoal.cli.output import print_json, print_pairs, print_text
from shoal.cli.parameter import AddressParam, TagParam
from shoal.cli.root import Failure
from shoal.cli.session import JsonObject, Session, agent_command
from shoal.cli.signers import members_if_readable, warn_if_signer_left
from shoal.client.error import ClientError, RefusedError
from shoal.client.http import JOIN_TIMEOUT_S
from shoal.client.members import find_member
from shoal.client.typed import convert
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.config.text import split_items
from shoal.protocol.escape import escape
from shoal.protocol.member_names import Label, find_listed


@click.command()
@click.argument("addresses", metavar="ADDRESS...", nargs=-1, required=True, type=AddressParam(DEFAULT_GOSSIP_PORT))
@agent_command
def join(session: Session, addresses: tuple[str, ...]) -> None:
    """Join the agent to a cluster through one or more of its members.

    Each ADDRESS is a member's gossip address, as host or host:port. The default port is 7946. The command succeeds if
    at least one address responds, not counting the agent's own.

    An agent that has left stays out if the command fails. To bring it back when no other member is running, give only
    its own address.

    \b
    Example:
      shoal join 10.0.0.1:7946 10.0.0.2:7946
    """
    params = [("address", address) for address in addresses]
    response = session.client.request("POST", "/v1/agent/join", params, answer=JsonObject, timeout=JOIN_TIMEOUT_S)
    joined = convert(response.get("num_joined"), int, "num_joined")
    if session.as_json:
        print_json(response)
    own = response.get("num_self", 0)
    others = joined - own if isinstance(own, int) else joined
    if others <= 0:
        raise Failure(_flatten_errors(str(response.get("error") or response.get("warning") or "no address responded")))
    if not session.as_json:
        through = addresses[0] if len(addresses) == 1 else f"{others} of {len(addresses)} addresses"
        print_text(f"joined through {through}")


def _flatten_errors(errors: str) -> str:
    """Turn Nomad's "2 errors occurred: * a; * b" into "a; b"."""
    head, star, rest = errors.partition(" errors occurred: * ")
    return rest.replace("; * ", "; ") if star and head.isdecimal() else errors


@click.command()
@click.option("--stay", is_flag=True, help="Keep the agent running outside the cluster, so that it can rejoin later.")
@agent_command
def leave(session: Session, stay: bool) -> None:
    """Leave the cluster gracefully and stop the agent.

    Other members list the node as left instead of failed. Leaving takes at most 5 seconds. To rejoin, restart the agent
    with --join or --rejoin-after-leave, or restart it and run `shoal join`.

    \b
    Examples:
      shoal leave
      shoal leave --stay && shoal join 10.0.0.1:7946
    """
    members = members_if_readable(session)
    response = session.client.leave(stay=stay)
    session.report(response, f"the agent has left and {'is still running' if stay else 'is exiting'}")
    warn_if_signer_left(members)


@click.command("force-leave")
@click.argument("node", shell_complete=complete_members)
@click.option("--prune", is_flag=True, help="Also remove the member from the list immediately.")
@agent_command
def force_leave(session: Session, node: str, prune: bool) -> None:
    """Mark the failed member NODE as left. NODE is a name, name.region or ID.

    A member that is still running refutes this and stays in the cluster. To remove such a member, run `shoal leave`
    against its agent.

    \b
    Examples:
      shoal force-leave n3
      shoal force-leave --prune n3
    """
    listing = _list_members(session)
    status, shown, id = ("", node, "") if listing is None else _look_up(listing, node)
    params = {"node": node} | ({"prune": "true"} if prune else {})
    session.client.request("PUT", "/v1/agent/force-leave", params, answer=bytes)
    if session.as_json:
        print_json({"node": node, "status_before": status, "prune": prune})
    elif status == "missing":
        print_text(f"the agent no longer waits for {escape(shown)}")
    elif status in ("alive", "suspect"):
        print_text(f"{escape(shown)} is {status}; if it is still running, it will refute this and stay in the cluster")
    else:
        print_text(f"{escape(shown)} is {'removed from the member list' if prune else 'listed as left'}")
    if listing is not None and status not in ("alive", "suspect"):
        warn_if_signer_left(listing["members"], id)


def _list_members(session: Session) -> MembersAnswer | None:
    """Return the member list, or None if the token may not read it."""
    try:
        return session.client.members()
    except RefusedError as error:
        if error.status in (401, 403):
            return None
        raise


def _look_up(response: MembersAnswer, node: str) -> tuple[str, str, str]:
    """Return a member's status, unambiguous label and ID. Raises Failure if it is unknown, which the route accepts."""
    rows = response["members"]
    if (row := find_member(node, rows)) is not None:
        is_shared = sum(one["name"].partition("~")[0] == row["name"].partition("~")[0] for one in rows) > 1
        label = f"{row['name']} ({row['id']} at {row['address']})" if is_shared else node
        return row["status"], label, row["id"]
    missing = response.get("missing", {})
    if find_listed(node, missing, lambda id: Label(id, missing[id], region=None)) is not None:
        return "missing", node, ""
    raise Failure(f"no member is named {node!r}: `shoal members` lists them")


@click.command()
@click.option("--set", "changed", metavar="K=V", type=TagParam(), multiple=True, help="Set a tag. Repeatable.")
@click.option("--delete", "deleted", metavar="K", multiple=True, help="Delete a tag. Repeatable.")
@click.option("--reset", metavar="K", multiple=True, help="Return a tag to its configured value. Repeatable.")
@agent_command
def tags(
    session: Session, changed: tuple[tuple[str, str], ...], deleted: tuple[str, ...], reset: tuple[str, ...]
) -> None:
    """Show or change the agent's tags. Changes are gossiped to all members and survive a restart.

    --set and --delete override the configuration until that tag's configured value changes. --reset undoes them: the
    tag gets its configured value again, or is removed if it has none.

    \b
    Examples:
      shoal tags
      shoal tags --set role=web --set rack=b2 --delete draining
      shoal tags --reset role
    """
    if changed or deleted or reset:
        current = session.client.set_tags(dict(changed), _split_keys(deleted), reset=_split_keys(reset))["tags"]
    else:
        current = _local_row(session)["tags"]
    if session.as_json:
        print_json(current)
    elif current:
        print_pairs(sorted(current.items()))
    else:
        print_text("shoal: the agent has no tags", err=True)


def _split_keys(texts: tuple[str, ...]) -> list[str]:
    return [key for text in texts for key in split_items(text)]


def _local_row(session: Session) -> MemberAnswer:
    for row in session.client.members()["members"]:
        if row["is_local"]:
            return row
    raise ClientError("the agent is missing from its own member list")
