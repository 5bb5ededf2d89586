"""Tells the operator what becomes of the CA's key when a signer departs."""

from collections.abc import Sequence

from shoal.api.native.answers import MemberAnswer
from shoal.cli.output import print_text
from shoal.cli.session import Session
from shoal.client.error import ClientError
from shoal.protocol.escape import escape


def members_if_readable(session: Session) -> Sequence[MemberAnswer]:
    """Return the member list, or nothing: a leave or a revocation must not depend on it."""
    try:
        return session.client.members()["members"]
    except ClientError:
        return ()


def warn_if_signer_left(members: Sequence[MemberAnswer], id: str | None = None) -> None:
    """Print a message if the member with this ID, or else the agent itself, was a signer."""
    signers = [one for one in members if one.get("is_signer")]
    departed = next((one for one in signers if (one["is_local"] if id is None else one["id"] == id)), None)
    if departed is None:
        return
    name = departed["name"]
    others = [one["name"] for one in signers if one is not departed and one["status"] in ("alive", "suspect")]
    if others:
        message = f"ca.key stays on {name}: delete it if you retire that host; {others[0]} still signs certificates"
    else:
        message = (
            f"warning: without {name}, no live member has ca.key, so new hosts get no certificate and the others' "
            f"expire within 30 days\nca.key stays on {name}: copy it, or your own copy, to another member, "
            "where `shoal status` shows the steps"
        )
    for line in message.splitlines():
        print_text(escape(line), err=True)
