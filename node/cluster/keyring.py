"""The key commands of a running node: add, use, retire and rotate.

This module adds the disk and the clock to `protocol.swim.keys`, which has the rules.
"""

from collections.abc import Callable, Sequence
from typing import cast

import trio

from shoal.node.clock import unix_ms
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.runtime.host import random_bytes
from shoal.node.storage.error import StoreError, already_in_effect
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.protocol.error import BadSignature, InvalidRequest, MalformedMessage
from shoal.protocol.rekey.rotation import RotationDone, RotationIncomplete, Step, rotate
from shoal.protocol.rekey.rounds import ASK_PAUSE_S, ask_once, ask_until, rounds_s
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_ID_SIZE, KEY_VERSION_MAX, KeyChange, KeyStep

ASK_ROUNDS_MAX = 600
"""A new key is resent for two minutes to members that have not confirmed it."""
USE_LONGEST_S = 3.0
"""How long `use` and `retire` wait for all members to confirm a key, apart from the time that it takes to ask them."""

_RESULTS = {KeyStep.ADD: "installed", KeyStep.USE: "in use", KeyStep.RETIRE: "retired"}


class ClusterKeys:
    """Signs key changes, and stores the resulting keyring before applying them."""

    def __init__(self, driver: Driver, state: State, on_change: Callable[[], None] = lambda: None) -> None:
        """`on_change` is called when a change that was requested on this node takes effect."""
        self._driver = driver
        self._state = state
        self._added = trio.Event()
        self._lock = trio.Lock()
        self._rotation_lock = trio.Lock()
        """Serializes rotations."""
        self._on_change = on_change

    @property
    def keyring(self) -> Keyring:
        """The current keyring. Do not modify it."""
        return self._driver.keyring

    def shown_by(self, key_id: bytes) -> list[MemberId]:
        """Return the live members known to have a key, including this node.

        Every datagram names its sender's newest key. Keys are added in order, so the sender is assumed to have the
        older ones too.
        """
        keys = self._driver.engine.keys
        cipher = self._driver.cipher
        stamp = {key.key_id: key.stamp for key in self.keyring.listing()}
        wanted = stamp.get(key_id, 0)
        return [
            id
            for id in self._driver.engine.membership.live_ids()
            if keys.has_shown(id, key_id) or stamp.get(cipher.shown_key(id) or b"", -1) >= wanted
        ]

    async def run(self) -> None:
        """Send each locally added key to the other members until they confirm it. Runs until canceled."""
        while True:
            await self._added.wait()
            self._added = trio.Event()
            until = trio.current_time() + ASK_ROUNDS_MAX * ASK_PAUSE_S
            await self._ask_until(until, lambda: self._driver.engine.keys.lacking(self.keyring.newest_key_id))

    async def _ask_until(self, until: float, find: Callable[[], list[MemberId]]) -> None:
        for step in ask_until(trio.current_time, until, find):
            await self._carry_out(step)

    # --- changes --------------------------------------------------------------------------------

    async def add(self, key: bytes | None = None) -> bytes:
        """Add a key, by default a random one, and send it to all members. Return its ID.

        Raises:
            InvalidRequest: as Keyring.plan_add, or eight keys are held.
            OperatorKeyRequired: only the operator's key changes keys here. Likewise in `use` and `retire`.
            StoreError: the disk is full or failing; nothing changed. Likewise in `use`.
        """
        change = self._sign(KeyStep.ADD, random_bytes(CLUSTER_KEY_SIZE) if key is None else key)
        await self.apply(change)
        return change.key_id

    async def use(self, key_id: bytes, *, force: bool = False) -> None:
        """Make a key primary on all members.

        Raises:
            InvalidRequest: the key is not installed, or `force` is off and a live member has not confirmed it.
        """
        if key_id == self.keyring.primary:
            return
        change = self._sign(KeyStep.USE, key_id)
        if not force:
            await self._check_shown(key_id)
        await self.apply(change)

    async def retire(self, key_id: bytes, *, force: bool) -> None:
        """Remove a key from all members.

        Raises:
            InvalidRequest: the key is primary or not installed, or `force` is off and a live member has not confirmed
                the primary key.
            StoreError: the retirement is not saved yet. It still takes effect.
        """
        if not force and key_id != self.keyring.primary:
            await self._check_shown(self.keyring.primary)
        await self.apply(self._sign(KeyStep.RETIRE, key_id))

    async def apply(self, change: KeyChange) -> None:
        """Store the keyring that results from a change, then apply and spread the change.

        The keyring is stored again afterward, to include changes that arrived during the write.

        Raises:
            InvalidRequest: the change would have no effect.
            StoreError: the disk is full or failing. A retirement still takes effect, and is saved later.
        """
        driver = self._driver
        async with self._lock:
            wanted = driver.keys.check(driver.now, change)
            try:
                await self._state.save_keyring(wanted)
            except StoreError:
                if change.step is not KeyStep.RETIRE:
                    self._state.put_keyring(self.keyring)  # the key file may have the new keys, or lack them
                    raise
            follows = driver.keys.apply(driver.now, change)
            self._state.put_keyring(self.keyring)
            driver.perform(follows or [])
            self._on_change()
            with already_in_effect(f"key {change.key_id.hex()} is {_RESULTS[change.step]}"):
                await self._state.flush()
        if change.step is KeyStep.ADD:
            self._added.set()

    async def apply_statement(self, raw: bytes, *, force: bool) -> KeyChange:
        """Apply a change that was signed elsewhere, and return it.

        Raises:
            InvalidRequest: as `open_change`, `use` and `apply`.
        """
        change = self.open_change(raw)
        if change.step is not KeyStep.ADD and not force:
            await self._check_shown(change.key_id if change.step is KeyStep.USE else self.keyring.primary)
        await self.apply(change)
        return change

    def open_change(self, raw: bytes) -> KeyChange:
        """Verify a change that was signed elsewhere.

        Raises:
            InvalidRequest: it is malformed, belongs to another cluster, or has an invalid or unauthorized signature.
        """
        try:
            change = self._driver.verifier.open_statement(raw)
        except (MalformedMessage, BadSignature) as error:
            raise InvalidRequest(f"not a signed key change for this cluster: {error}") from None
        if not isinstance(change, KeyChange):
            raise InvalidRequest("the statement is not a key change, or its signer is not authorized")
        return change

    def _sign(self, step: KeyStep, key: bytes, *, rotates: bool = False) -> KeyChange:
        change = self._driver.keys.sign(step, key, unix_ms(), rotates=rotates)
        if change is None:
            raise OperatorKeyRequired(
                "key changes in this cluster must be signed with the operator key: use --operator-key FILE"
            )
        return change

    async def _check_shown(self, key_id: bytes) -> None:
        """Wait briefly for all live members to confirm a key.

        Raises:
            InvalidRequest: some have not.
        """
        engine = self._driver.engine
        timeout_s = USE_LONGEST_S + rounds_s(len(engine.keys.lacking(key_id)))
        await self._ask_until(trio.current_time() + timeout_s, lambda: engine.keys.lacking(key_id))
        if missing := engine.keys.lacking(key_id):
            members = [engine.membership.get(id) for id in missing[:5]]
            names = ", ".join(engine.membership.shown_name(member) for member in members if member is not None)
            raise InvalidRequest(
                f"{len(missing)} of {engine.membership.live_count} live members have not confirmed key {key_id.hex()} "
                f"yet ({names}): try again in a few seconds (a minute if this node has just joined), or use --force"
            )

    async def confirm(self, timeout_s: float) -> int:
        """Wait until all live members report this node's key changes. Return how many have not when time is up.

        A large cluster gets the time that it takes to ask its members, in addition to `timeout_s`.
        """
        engine = self._driver.engine
        peers = [id for id in engine.membership.live_ids() if id != engine.membership.own_id]
        until = trio.current_time() + timeout_s + rounds_s(len(peers))

        def behind() -> list[MemberId]:
            return [id for id in peers if engine.membership.is_live(id) and engine.keys.is_behind(id)]

        for step in ask_once(peers):  # what a member reported earlier may be out of date
            await self._carry_out(step)
        await self._ask_until(until, behind)
        return len(behind())

    def send_keys(self, members: Sequence[MemberId]) -> None:
        """Send some members the keys that they may lack, and ask which ones they hold."""
        driver = self._driver
        for id in members:
            if driver.engine.membership.is_live(id):  # a long round may outlast a member
                driver.perform(driver.engine.send_keys(driver.now, id))

    # --- a whole rotation -----------------------------------------------------------------------

    async def rotate(self, signed: Sequence[KeyChange] = ()) -> RotationDone:
        """Replace the cluster key, and withhold the new one from revoked members and from those that joined after them.

        `signed` are the changes that the operator's key signed for it: a key to add and use, and others to retire.

        A second rotation waits, and then replaces the key of the first. Cancellation takes effect only between
        steps.

        Raises:
            RotationIncomplete: keys were changed elsewhere meanwhile, or `signed` is older than the primary key.
            OperatorKeyRequired: only the operator's key changes keys here, and `signed` lacks one.
            InvalidRequest: the new key is refused.
            StoreError: the disk is full or failing.
        """
        prepared = {(change.step, change.key or change.key_id): change for change in signed}

        def sign(step: KeyStep, key: bytes) -> KeyChange:
            return prepared.get((step, key)) or self._sign(step, key, rotates=True)

        key = next((change.key for change in signed if change.step is KeyStep.ADD), random_bytes(CLUSTER_KEY_SIZE))
        async with self._rotation_lock:
            self._check_supersedes(signed)
            steps = rotate(self._driver.keys, lambda: self._driver.now, key, sign)
            refused: InvalidRequest | None = None
            try:
                while True:
                    refused = await self._carry_out(steps.send(refused))
            except StopIteration as end:
                return cast(RotationDone, end.value)
            finally:
                steps.close()

    def _check_supersedes(self, signed: Sequence[KeyChange]) -> None:
        """Reject a rotation that would distribute its key, and then fail to make it primary."""
        in_use = self.keyring.primary_stamp
        for change in signed:
            if change.step is KeyStep.USE and change.version <= in_use < KEY_VERSION_MAX:
                raise RotationIncomplete(
                    f"the rotation is signed with version {change.version}, but the key in use has {in_use}, so no key "
                    "was changed: try again with a `shoal` command that is at least as new as this agent"
                )

    async def _carry_out(self, step: Step) -> InvalidRequest | None:
        """Perform one step of a rotation. Return the error if a change was rejected."""
        if isinstance(step, float):
            await trio.sleep(step)
        elif isinstance(step, KeyChange):
            try:
                with trio.CancelScope(shield=True):
                    await self.apply(step)
            except InvalidRequest as error:
                return error
        else:
            self.send_keys(step)
        return None


def parse_key_id(text: str) -> bytes:
    """Parse a key ID of 8 hex digits.

    Raises:
        InvalidRequest: the text is not a key ID.
    """
    try:
        key_id = bytes.fromhex(text)
    except ValueError:
        key_id = b""
    if len(key_id) != KEY_ID_SIZE:
        raise InvalidRequest(f"invalid key ID {text!r}: expected 8 hex digits, as shown by `shoal keys list`")
    return key_id
