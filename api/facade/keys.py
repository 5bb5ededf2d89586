"""The cluster's encryption keys, identified by 8 hex digits. Key material is never returned."""

from collections.abc import Sequence

from shoal.api.answers.rotation_summary import summarize_rotation
from shoal.api.answers.security import KeyAnswer, RotationAnswer
from shoal.node.cluster.keyring import parse_key_id
from shoal.node.cluster.revoker import NotActive
from shoal.node.node import Node
from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rounds import rounds_s
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KeyStep, derive_key_id
from shoal.protocol.wire.statement import SIGNS_CERTIFICATES


def key_id_of(key: bytes) -> str:
    """Return the ID that a key has or would have. Raise InvalidRequest if its size is wrong."""
    if len(key) != CLUSTER_KEY_SIZE:
        raise InvalidRequest(f"key size must be {CLUSTER_KEY_SIZE} bytes")
    return derive_key_id(key).hex()


class Keys:
    """The keyring. Changes apply to the whole cluster, and may raise `OperatorKeyRequired`.

    `force` skips the check that all live members are ready for a change.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._keys = node.keyring
        self._record = node.history.commit_action

    @property
    def ca_certificate(self) -> str | None:
        """The certificate of the cluster's CA as PEM, if it has one."""
        authority = self._node.authority
        return None if authority is None else authority.certificate

    @property
    def cluster_has_ca(self) -> bool:
        """Whether this node knows that its cluster has a CA, even if it lacks the certificate."""
        node = self._node
        if node.authority is not None or node._state.files.requirements.has_ca:
            return True
        return any(member.record.capabilities & SIGNS_CERTIFICATES for member in node.membership.roster)

    @property
    def version(self) -> int:
        """The version that a signed change must exceed."""
        return self._keys.keyring.highest_version

    @property
    def asking_s(self) -> float:
        """How much longer this cluster needs to confirm a change than a small one does."""
        return rounds_s(self._node.membership.live_count)

    def list(self) -> tuple[KeyAnswer, ...]:
        """Return the keys, oldest first."""
        return tuple(self._view(key.key_id) for key in sorted(self._keys.keyring.listing(), key=lambda key: key.stamp))

    async def add(self, key: bytes | None) -> KeyAnswer:
        """Add a key of 32 bytes, or a random one."""
        added = self._view(await self._keys.add(key))
        await self._record("key-add", added["id"], "was added as a cluster key")
        return added

    async def use(self, key_id: str, force: bool) -> KeyAnswer | None:
        """Make a key primary; None if this node does not have it."""
        found = self._find(key_id)
        if found is None:
            return None
        await self._keys.use(found, force=force)
        await self._record("key-use", found.hex(), "became the primary cluster key")
        return self._view(found)

    async def retire(self, key_id: str, force: bool) -> bool:
        """Remove a key other than the primary; False if this node does not have it.

        Raises:
            NotActive: the key has been primary, and this node has not joined its cluster or has left it.
        """
        found = self._find(key_id)
        if found is not None:
            await self._check_retirement(found)
            await self._keys.retire(found, force=force)
            await self._record("key-retire", found.hex(), "was retired as a cluster key")
        return found is not None

    async def confirm(self, timeout_s: float) -> int:
        """Wait until all live members have the changes made so far; return how many have not confirmed them."""
        return await self._keys.confirm(timeout_s)

    async def apply_statement(self, statement: bytes, force: bool) -> KeyAnswer | str:
        """Apply a change signed with the operator key; return the key, or its ID if the change retired it."""
        wanted = self._keys.open_change(statement)
        if wanted.step is KeyStep.RETIRE:
            await self._check_retirement(wanted.key_id)
        change = await self._keys.apply_statement(statement, force=force)
        key_id = change.key_id
        verb = change.step.name.lower()
        await self._record(f"key-{verb}", key_id.hex(), f"had a key change applied that the operator signed: {verb}")
        return self._view(key_id) if key_id in self._keys.keyring.key_ids else key_id.hex()

    async def rotate(self, statements: Sequence[bytes]) -> RotationAnswer:
        """Replace the cluster key with one that revoked nodes do not get.

        A cluster with an operator key needs the signed key changes as `statements`.

        Raises:
            NotActive: this node has not joined its cluster, has left or was revoked.
            RotationIncomplete: another member changed the keys in the meantime.
        """
        await self._require_members()
        done = await self._keys.rotate([self._keys.open_change(raw) for raw in statements])
        await self._record("key-rotate", done.key_id.hex(), "became the cluster key in a rotation")
        answer = RotationAnswer(
            key=done.key_id.hex(),
            retired=[key_id.hex() for key_id in done.retired],
            added=[key_id.hex() for key_id in done.added],
            missing=self._names(done.missing),
            away=self._names(done.away),
            left_out=self._names(done.left_out),
            reaped=[contact.name for contact in self._node.member_list.reaped.contacts()],
        )
        answer["summary"] = summarize_rotation(answer)
        return answer

    async def _check_retirement(self, key_id: bytes) -> None:
        if self._keys.keyring.was_used(key_id):  # no member depends on any other key
            await self._require_members()

    async def _require_members(self) -> None:
        """Wait until this node knows who the members are, because only they may go on using a retired key.

        Raises:
            NotActive: this node has not joined its cluster, or has left it.
        """
        await self._node.completeness.wait_readable()
        self._node.revoker.check_active()
        if not self._node.engine.context.peers.knows_cluster:
            raise NotActive(
                "this node has not joined its cluster yet, and retiring a key would lock it out: "
                "wait until it has joined, or send the request to a member"
            )

    def _find(self, text: str) -> bytes | None:
        try:
            key_id = parse_key_id(text)
        except InvalidRequest:
            return None
        return key_id if key_id in self._keys.keyring.key_ids else None

    def _view(self, key_id: bytes) -> KeyAnswer:
        return KeyAnswer(
            id=key_id.hex(),
            state="primary" if key_id == self._keys.keyring.primary else "held",
            shown_count=len(self._keys.shown_by(key_id)),
            member_count=self._node.membership.live_count,
        )

    def _names(self, ids: Sequence[MemberId]) -> tuple[str, ...]:
        roster = self._node.membership.roster
        return tuple(roster.shown_name(member) for member in map(roster.get, ids) if member is not None)
