"""The members in an agent's answer, as rows."""

from typing import Any

import msgspec

from shoal.node.client.error import ClientError
from shoal.node.client.http import Client

MEMBERS_PATH = "/v1/cluster/members"


class MemberProtocol(msgspec.Struct, frozen=True):
    """The protocol versions that a member speaks, and the one that it uses."""

    min: int
    max: int
    current: int


class MemberRow(msgspec.Struct, frozen=True):
    """One member in the answer of /v1/cluster/members; fields that are not shown are not read."""

    id: str
    name: str
    address: str
    status: str
    incarnation: int
    changed_at: str = ""
    region: str = ""
    datacenter: str = ""
    version: str = ""
    protocol: MemberProtocol | None = None
    tags: dict[str, str] = {}
    rtt_s: float | None = None
    is_local: bool = False


def fetch_members(client: Client) -> list[MemberRow]:
    """Fetch all members that an agent lists.

    Raises:
        ClientError: no answer, or not a list of members.
    """
    return [row for _, row in fetch_pairs(client)]


def fetch_pairs(client: Client) -> list[tuple[dict[str, Any], MemberRow]]:
    """Fetch an agent's members, each as received and as a row.

    Raises:
        ClientError: no answer, or not a list of members.
    """
    return read_members(client.get(MEMBERS_PATH))


def read_members(answer: Any) -> list[tuple[dict[str, Any], MemberRow]]:
    """Return the members in a decoded answer, each as received and as a row.

    Raises:
        ClientError: it is not a list of members.
    """
    raws: Any = answer.get("members") if isinstance(answer, dict) else answer
    try:
        rows = msgspec.convert(raws, list[MemberRow], strict=False)
    except msgspec.ValidationError as error:
        raise ClientError(f"the answer is not a list of members ({error}): is it an agent?") from None
    return list(zip(raws, rows, strict=True))
