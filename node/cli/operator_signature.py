"""Signing with the operator's key on this machine, so that the key never leaves it."""

from base64 import b64encode
from dataclasses import dataclass
from os import urandom
from pathlib import Path
from typing import Any, Self

from shoal.node.cli.session import KEYS_PATH, Session
from shoal.node.client.error import ClientError
from shoal.node.clock import unix_ms
from shoal.node.storage.key_file import read_signing_key
from shoal.protocol.license.operator_signature import sign_as_operator, sign_key_change
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.ulid import ClusterId, MemberId, parse_ulid
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_ID_SIZE, KeyStep, derive_key_id


@dataclass(frozen=True, slots=True)
class OperatorSignature:
    """The operator's key, and the agent's cluster, for which it signs. Statements are base64."""

    session: Session
    key: SigningKey
    cluster_id: ClusterId

    @classmethod
    def read(cls, session: Session, file: Path) -> Self:
        """Read the key, and ask the agent for the id of its cluster.

        Raises:
            InvalidRequest: the key cannot be read.
            ClientError: the answer contains no cluster.
        """
        key = read_signing_key(file)
        identity = session.client.get("/v1/cluster/identity")
        try:
            return cls(session, key, ClusterId(parse_ulid(str(identity["cluster_id"]))))
        except (TypeError, LookupError, ValueError):
            raise ClientError("the response has no cluster ID: is it an agent?") from None

    def revocation(self, id: str, version: int, *, revoked: bool) -> str:
        """Return the statement that revokes or reinstates an id."""
        subject = MemberId(parse_ulid(id))
        return _text(sign_as_operator(self.key, self.cluster_id, subject, version, revoked=revoked))

    def key_change(self, step: KeyStep, key: bytes, *, rotates: bool = False) -> str:
        """Return the statement that changes a cluster key: `key` itself for ADD, and else its id."""
        now_ms = unix_ms()
        return _text(sign_key_change(self.key, self.cluster_id, step, now_ms, key, rotates=rotates))

    def new_key(self) -> str:
        """Return the statement that adds a fresh key."""
        return self.key_change(KeyStep.ADD, urandom(CLUSTER_KEY_SIZE))

    def rotation(self) -> list[str]:
        """Return the statements that add and use a fresh key, and retire those that the agent holds."""
        key = urandom(CLUSTER_KEY_SIZE)
        held = [parse_key_id(row) for row in self.session.fetch_rows(KEYS_PATH, "keys")]
        return [
            self.key_change(KeyStep.ADD, key, rotates=True),
            self.key_change(KeyStep.USE, derive_key_id(key), rotates=True),
            *(self.key_change(KeyStep.RETIRE, key_id, rotates=True) for key_id in held),
        ]


def parse_key_id(row: dict[str, Any]) -> bytes:
    """Return the id of a listed key.

    Raises:
        ClientError: there is none.
    """
    try:
        key_id = bytes.fromhex(str(row.get("id")))
    except ValueError:
        key_id = b""
    if len(key_id) != KEY_ID_SIZE:
        raise ClientError("the response has a key without an ID: is it an agent?")
    return key_id


def _text(raw: bytes) -> str:
    return b64encode(raw).decode()
