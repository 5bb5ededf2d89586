"""The key commands. Where Serf lists the keys themselves, Shoal lists their IDs.

Serf asks every member to make a change, and collects their errors. Shoal validates a change on this node and then
gossips it, so a rejection counts for all members and has one message.
"""

from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import trio

from shoal.api.answers.security import KeyAnswer
from shoal.api.facade import Facade
from shoal.api.facade.errors import InvalidRequest, OperatorKeyRequired, StoreError
from shoal.api.facade.keys import key_id_of
from shoal.api.serf.cluster import Rejected
from shoal.api.serf.framing import Fields, Record

CONFIRM_TIMEOUT_S: Final = 5.0
"""How long a command waits for all live members to confirm its change, apart from the time to ask them."""
CONFIRM_POLL_S: Final = 0.05
CONFIRM_POLLS: Final = 20
"""Each poll scans the members, so a large cluster is polled only this often while they are being asked."""
KEY_ID_LENGTH: Final = 8


async def list_keys(facade: Facade, _request: Fields) -> Record:
    """Return each key's ID, with the number of members that have confirmed it."""
    keys = facade.keys.list()
    return {**_report(keys[0]["member_count"]), "Keys": {key["id"]: key["shown_count"] for key in keys}}


async def install_key(facade: Facade, request: Fields) -> Record:
    """Add a key, and wait until all live members have it. Installing a key again is not an error."""
    with _changing_keys(facade):
        secret = _decode(request.text("Key"))
        key = _find(facade, key_id_of(secret)) or await facade.keys.add(secret)
    asking_s = facade.keys.asking_s
    with trio.move_on_after(CONFIRM_TIMEOUT_S + asking_s):
        while key["shown_count"] < key["member_count"]:
            await trio.sleep(max(CONFIRM_POLL_S, asking_s / CONFIRM_POLLS))
            key = _find(facade, key["id"]) or key
    return _require_all(key["shown_count"], key["member_count"])


async def use_key(facade: Facade, request: Fields) -> Record:
    """Make a key primary, and wait until it is primary on all live members."""
    with _changing_keys(facade):
        key = await facade.keys.use(_read_id(request), force=False)
        if key is None:
            raise InvalidRequest("Requested key is not in the keyring")
    return await _confirm(facade)


async def remove_key(facade: Facade, request: Fields) -> Record:
    """Remove a key other than the primary from all live members. Removing an unknown key is not an error."""
    with _changing_keys(facade):
        key = _find(facade, _read_id(request))
        if key is not None and key["state"] == "primary":
            raise InvalidRequest("Removing the primary key is not allowed")
        if key is not None:
            await facade.keys.retire(key["id"], force=False)
    return await _confirm(facade)


async def _confirm(facade: Facade) -> Record:
    behind_count = await facade.keys.confirm(CONFIRM_TIMEOUT_S)
    member_count = facade.keys.list()[0]["member_count"]
    return _require_all(member_count - behind_count, member_count)


def _require_all(confirmed_count: int, member_count: int) -> Record:
    report = {**_report(member_count), "NumResp": confirmed_count}
    if confirmed_count < member_count:
        raise Rejected(f"{confirmed_count}/{member_count} nodes reported success", report)
    return report


@contextmanager
def _changing_keys(facade: Facade) -> Iterator[None]:
    """Shield a change from a disconnect, and report its failure in Serf's format."""
    try:
        with trio.CancelScope(shield=True):
            yield
    except (InvalidRequest, OperatorKeyRequired, StoreError) as error:
        count = facade.keys.list()[0]["member_count"]
        report = {**_report(count), "NumErr": count, "Messages": {facade.members.local().name: str(error)}}
        raise Rejected(f"{count}/{count} nodes reported failure", report) from None


def _report(member_count: int) -> Record:
    return {"Keys": None, "Messages": {}, "NumNodes": member_count, "NumResp": member_count, "NumErr": 0}


def _find(facade: Facade, key_id: str) -> KeyAnswer | None:
    return next((key for key in facade.keys.list() if key["id"] == key_id), None)


def _read_id(request: Fields) -> str:
    """Return the ID of `Key`, which is either a key in base64 or an ID from `list-keys`."""
    text = request.text("Key")
    return text.lower() if len(text) == KEY_ID_LENGTH else key_id_of(_decode(text))


def _decode(text: str) -> bytes:
    try:
        return b64decode(text.strip(), validate=True)
    except ValueError:
        raise InvalidRequest("the key is not base64") from None
