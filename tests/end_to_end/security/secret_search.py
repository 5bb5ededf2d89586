"""An agent's secrets, and the encodings in which they could leak."""

import json
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Iterator

from shoal.node.storage.data_files import KEY_FILE_NAME
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME
from shoal.node.storage.store import Store
from shoal.protocol.security.identity import Identity
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.simulations.processes.agent_process import AgentProcess


def spellings(secret: bytes) -> Iterator[bytes]:
    """Return how a secret may appear in a text: raw, in hex, in base64 at any offset, and in JSON."""
    yield secret
    yield secret.hex().encode()
    yield secret.hex().upper().encode()
    yield json.dumps(secret.decode("latin-1"))[1:-1].encode()
    yield repr(secret)[2:-1].encode()
    for encode in (b64encode, urlsafe_b64encode):
        for shift in range(3):
            yield encode(bytes(shift) + secret)[4 if shift else 0 :].rstrip(b"=")[:-2]


def secrets_of(agent: AgentProcess) -> dict[str, bytes]:
    """Return the secrets on the disk of an ended agent."""
    identity = Identity.from_bytes((agent.data_dir / IDENTITY_FILE_NAME).read_bytes())
    with Store.open(agent.data_dir) as store:
        blob = store.load_keyring()
    assert blob is not None
    rings = [parse_key_file((agent.data_dir / KEY_FILE_NAME).read_text()), Keyring.decode(blob)]
    keys = {key_id.hex(): ring.key_for(key_id) for ring in rings for key_id in ring.key_ids}
    return {
        f"{agent.name}'s seed": identity.seed,
        f"{agent.name}'s exchange secret": identity.exchange_secret,
        **{f"key {id}": key for id, key in keys.items() if key is not None},
    }
