"""The fields of a member that `shoal members` and `shoal up` display. Most are optional, to allow for older agents."""

import msgspec

from shoal.client.response import expect

MEMBERS_PATH = "/v1/cluster/members"


class MemberProtocol(msgspec.Struct, frozen=True):
    """The range of protocol versions that a member supports, and the one in use."""

    min: int
    max: int
    current: int


class Maintenance(msgspec.Struct, frozen=True):
    """Why a member or an instance is in maintenance."""

    scope: str
    reason: str


class MemberRow(msgspec.Struct, frozen=True):
    """One member in the response of /v1/cluster/members."""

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
    maintenance: Maintenance | None = None
    restarting_until: str | None = None


def read_members(response: object) -> list[MemberRow]:
    """Return the members in a decoded response, or raise ClientError."""
    return expect(response, list[MemberRow], "a list of members", "members" if isinstance(response, dict) else "")
