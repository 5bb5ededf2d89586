"""Signs statements with the operator key locally, so that the key is never sent to an agent."""

from base64 import b64encode
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from os import urandom
from pathlib import Path

from shoal.api.native.answers import KeysAnswer
from shoal.client.cluster_token import fetch_cluster_id
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.node.clock import unix_ms
from shoal.node.storage.key_file import read_signing_key
from shoal.protocol.license.operator_signature import sign_as_operator, sign_key_change
from shoal.protocol.ulid import MemberId, parse_ulid
from shoal.protocol.wire.key_change import (
    CLUSTER_KEY_SIZE,
    KEY_ID_SIZE,
    KEY_VERSION_MAX,
    SHUT_OUT_MAX,
    KeyStep,
    derive_key_id,
)


class OperatorSignature:
    """Signs base64 statements for the agent's cluster."""

    def __init__(self, client: Client, file: Path) -> None:
        """Read the key file, and fetch the cluster ID from the agent."""
        self.client = client
        self.key = read_signing_key(file)
        self.cluster_id = fetch_cluster_id(client)

    @cached_property
    def _keys(self) -> KeysAnswer:
        return self.client.keys()

    def _next_key_version(self) -> int:
        """Return the time, unless this clock is behind the one that dated an earlier key change."""
        highest = self._keys.get("version", 0)
        if not 0 <= highest < KEY_VERSION_MAX:
            raise ClientError("the response has an invalid key version: is this a Shoal agent?")
        return max(unix_ms(), highest + 1)

    def revocation(self, id: str, version: int, *, revoked: bool) -> str:
        subject = MemberId(parse_ulid(id))
        return _text(sign_as_operator(self.key, self.cluster_id, subject, version, revoked=revoked))

    def key_change(
        self, step: KeyStep, key: bytes, *, rotates: bool = False, shut_out: tuple[MemberId, ...] = ()
    ) -> str:
        """Sign a key change. `key` is the key itself for ADD, and its ID for other steps."""
        version = self._next_key_version()
        return _text(sign_key_change(self.key, self.cluster_id, step, version, key, rotates=rotates, shut_out=shut_out))

    def new_key(self) -> str:
        return self.key_change(KeyStep.ADD, urandom(CLUSTER_KEY_SIZE))

    def rotation(self, just_revoked: Sequence[str] = ()) -> list[str]:
        """Sign the statements that add and activate a new key, and retire all installed ones."""
        key = urandom(CLUSTER_KEY_SIZE)
        held = [parse_key_id(row["id"]) for row in self._keys["keys"]]
        return [
            self.key_change(KeyStep.ADD, key, rotates=True, shut_out=self._fetch_revoked(just_revoked)),
            self.key_change(KeyStep.USE, derive_key_id(key), rotates=True),
            *(self.key_change(KeyStep.RETIRE, key_id, rotates=True) for key_id in held),
        ]

    def _fetch_revoked(self, just_revoked: Sequence[str]) -> tuple[MemberId, ...]:
        """Return the most recently revoked IDs, for members that get the new key before those revocations.

        `just_revoked` take precedence, because this clock may be behind those that dated the other revocations.
        """
        first = {id.upper() for id in just_revoked}
        rows = self.client.revocations()["revocations"]
        try:
            revoked = sorted((row["id"] in first, row["version"], row["id"]) for row in rows if row.get("revoked"))
            return tuple(MemberId(parse_ulid(id)) for *_, id in revoked[-SHUT_OUT_MAX:])
        except ValueError:
            raise ClientError("the response has an invalid revocation: is this a Shoal agent?") from None


def parse_key_id(text: str) -> bytes:
    """Return the ID of a key in the agent's list, or raise ClientError."""
    with suppress(ValueError):
        if len(key_id := bytes.fromhex(text)) == KEY_ID_SIZE:
            return key_id
    raise ClientError("the response has a key without an ID: is this a Shoal agent?")


def _text(raw: bytes) -> str:
    return b64encode(raw).decode()
