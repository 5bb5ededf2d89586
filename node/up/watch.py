"""The state of a local cluster: each node is asked for its member list by HTTP, all at once, with a short timeout."""

from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Self

from shoal.node.client.error import ClientError
from shoal.node.client.http import Client
from shoal.node.client.members import MEMBERS_PATH, MemberRow, read_members
from shoal.node.up.child import Child
from shoal.protocol.status import Status

ASK_TIMEOUT_S = 1.0
"""A stopped node does not answer; the others are shown no later than this."""
ASKED_AT_ONCE_MAX = 8
"""More threads would only wait for each other on the few cores of one machine."""
STARTING = "starting"
LEAVING = "leaving"


@dataclass(frozen=True, slots=True)
class NodeAnswer:
    """One node's answer; `members` is empty if there was none."""

    members: tuple[MemberRow, ...] = ()
    awareness: int | None = None


@dataclass(frozen=True, slots=True)
class ClusterRow:
    """One line of the table."""

    name: str
    id: str
    gossip: str
    http: str
    process: str
    """The process id, or how the process ended."""
    seen: str
    """How the nodes that answer see it: "alive 5/5", or "alive 3, suspect 1 of 4"."""
    awareness: int | None
    """None: it did not answer."""
    answers: bool
    """Whether it answered with its list."""
    is_well: bool
    """Whether it answers and all nodes see it alive."""


class ClusterWatch:
    """Asks the nodes again and again; keeps their ids for when they no longer answer."""

    def __init__(self, children: Sequence[Child]) -> None:
        self.children = children
        self._ids: dict[str, str] = {}
        self._pool = ThreadPoolExecutor(ASKED_AT_ONCE_MAX, thread_name_prefix="watch")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._pool.shutdown(cancel_futures=True)

    def rows(self) -> list[ClusterRow]:
        """Ask every node once, and return the nodes' rows, then those of members that others have started."""
        views = list(self._pool.map(_fetch, self.children))
        for child, view in zip(self.children, views, strict=True):
            for member in view.members:
                if member.is_local:
                    self._ids[child.name] = member.id
        answering = [view for view in views if view.members]
        rows = [self._row(child, view, answering) for child, view in zip(self.children, views, strict=True)]
        return rows + self._other_rows(answering)

    def _row(self, child: Child, view: NodeAnswer, answering: Sequence[NodeAnswer]) -> ClusterRow:
        member_id = self._ids.get(child.name, "")
        ended = child.end_reason()
        seen, is_well = summarize(member_id, answering) if child.http or ended else (STARTING, False)
        by_hand = f"{child.pid_by_hand()} (manual)".lstrip() if view.members else ended
        process = by_hand if ended else str(child.pid or "-")
        return ClusterRow(
            name=child.name,
            id=member_id,
            gossip=child.gossip,
            http=child.http,
            process=process,
            seen=seen,
            awareness=view.awareness,
            answers=bool(view.members),
            is_well=is_well and bool(view.members),
        )

    def leaving_rows(self) -> list[ClusterRow]:
        """Return the nodes' rows while they leave, without asking them."""
        return [self._leaving_row(child) for child in self.children if child.process]

    def _leaving_row(self, child: Child) -> ClusterRow:
        ended = child.end_reason()
        seen = "left" if child.has_left else "-" if ended else LEAVING
        process = "manual" if child.left_by_hand else ended or str(child.pid)
        return ClusterRow(
            child.name,
            self._ids.get(child.name, ""),
            child.gossip,
            child.http,
            process,
            seen,
            None,
            False,
            child.has_left,
        )

    def _other_rows(self, answering: Sequence[NodeAnswer]) -> list[ClusterRow]:
        known = set(self._ids.values())
        found = {member.id: member for view in answering for member in view.members if member.id not in known}
        rows = []
        for member_id, member in sorted(found.items()):
            seen, is_well = summarize(member_id, answering)
            rows.append(
                ClusterRow(
                    member.name, member_id, member.address, "-", "external", seen, None, answers=False, is_well=is_well
                )
            )
        return rows


def summarize(member_id: str, answering: Sequence[NodeAnswer]) -> tuple[str, bool]:
    """Return the count of each status that the answering nodes hold of a member, and whether all hold it alive."""
    counts = Counter(member.status for view in answering for member in view.members if member.id == member_id)
    total = len(answering)
    if not counts:
        return ("unknown to all" if total else "no node responds"), False
    if len(counts) == 1 and counts.total() == total:
        status = next(iter(counts))
        return f"{status} {total}/{total}", status == "alive"
    words = [f"{status.value} {counts[status.value]}" for status in Status if counts[status.value]]
    if counts.total() < total:
        words.append(f"unknown {total - counts.total()}")
    return f"{', '.join(words)} of {total}", False


def _fetch(child: Child) -> NodeAnswer:
    if not child.http:
        return NodeAnswer()
    try:
        answer: Any = Client(child.http, timeout_s=ASK_TIMEOUT_S).get(MEMBERS_PATH)
        members = tuple(row for _, row in read_members(answer))
    except ClientError:
        return NodeAnswer()
    awareness = answer.get("awareness") if isinstance(answer, dict) else None
    return NodeAnswer(members, awareness if isinstance(awareness, int) else None)
