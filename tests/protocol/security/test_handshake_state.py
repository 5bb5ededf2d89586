"""The handshake's state table: each state with each event, on both sides."""

from collections.abc import Callable

import pytest

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.channel import FrameCipher, FrameType
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.handshake_failure import HandshakeRefused
from shoal.protocol.security.handshake_state import (
    INITIATOR_TABLE,
    LOCAL_EVENTS,
    RESPONDER_TABLE,
    HandshakeEvent,
    HandshakeState,
    Table,
)
from shoal.protocol.security.hello import encode_refusal
from shoal.protocol.wire.framing import FrameBuffer, encode_frame
from tests.protocol.security.sample import make_initiator, make_responder

Side = Initiator | Responder
GARBAGE = encode_frame(b"garbage of more than sixteen bytes")


class Scene:
    """Two sides of a handshake, one of them in the tested state."""

    def __init__(self, role: str) -> None:
        self.initiator, self.responder = make_initiator(), make_responder()
        self.side: Side = self.initiator if role == "initiator" else self.responder
        self.peer: Side = self.responder if role == "initiator" else self.initiator
        self.hello = b""
        """The hello that the peer sends."""

    def sealed(self, kind: FrameType, text: bytes = b"") -> bytes:
        """Return a frame as the peer would encrypt it next, or garbage while there are no keys."""
        if self.side._opener is None:
            return GARBAGE
        sealer = FrameCipher(self.side._opener._key)
        sealer._counter = self.side._opener._counter
        return sealer.seal(kind, text)

    def proof(self) -> bytes:
        """Return the peer's genuine proof."""
        if self.peer._opener is None:
            return GARBAGE
        signature = self.peer._identity.sign(self.peer._proof_text(self.peer._role))
        return self.sealed(FrameType.PROOF, signature)


def arrange(role: str, state: HandshakeState) -> Scene:
    """Bring one side into a state by a regular handshake."""
    scene = Scene(role)
    side = scene.side
    if isinstance(side, Initiator):
        if state is HandshakeState.IDLE:
            return scene
        answer = scene.responder.receive(side.start())
        frame = FrameBuffer().feed(answer)[0]
        scene.hello = encode_frame(frame)
        if state is HandshakeState.HELLO_SENT:
            return scene
        side.receive(scene.hello)
    else:
        scene.hello = scene.initiator.start()
        if state is HandshakeState.HELLO_AWAITED:
            return scene
        scene.initiator.receive(side.receive(scene.hello))
    steps: dict[HandshakeState, tuple[Callable[[], bytes], ...]] = {
        HandshakeState.PROOF_AWAITED: (),
        HandshakeState.DECIDING: (scene.proof,),
        HandshakeState.ACCEPTED: (scene.proof, side.accept),
        HandshakeState.PEER_ACCEPTED: (scene.proof, lambda: scene.sealed(FrameType.ACCEPT)),
        HandshakeState.ESTABLISHED: (scene.proof, side.accept, lambda: scene.sealed(FrameType.ACCEPT)),
        HandshakeState.FAILED: (scene.proof, lambda: side.refuse(Refusal.NAME_IN_USE)),
    }
    for step in steps[state]:
        made = step()
        if step not in (side.accept,) and side.state not in (HandshakeState.FAILED,):
            side.receive(made)
    return scene


def apply_event(scene: Scene, event: HandshakeEvent) -> None:
    """Apply an event to the tested side."""
    side = scene.side
    match event:
        case HandshakeEvent.START:
            if isinstance(side, Initiator):
                side.start()
            else:
                side._step(event)
        case HandshakeEvent.ACCEPT:
            side.accept()
        case HandshakeEvent.REFUSE:
            side.refuse(Refusal.NAME_IN_USE)
        case HandshakeEvent.RECEIVE_HELLO:
            side.receive(scene.hello or GARBAGE)
        case HandshakeEvent.RECEIVE_CLEAR_REFUSAL:
            side.receive(encode_frame(encode_refusal(Refusal.VERSION)))
        case HandshakeEvent.RECEIVE_PROOF:
            side.receive(scene.proof())
        case HandshakeEvent.RECEIVE_ACCEPT:
            side.receive(scene.sealed(FrameType.ACCEPT))
        case HandshakeEvent.RECEIVE_REFUSE:
            side.receive(scene.sealed(FrameType.REFUSE, b"revoked"))
        case HandshakeEvent.FAULT:
            side.receive(GARBAGE)


INITIATOR_STATES = [state for state in HandshakeState if state is not HandshakeState.HELLO_AWAITED]
RESPONDER_STATES = [state for state in HandshakeState if state not in (HandshakeState.IDLE, HandshakeState.HELLO_SENT)]
CASES = [("initiator", INITIATOR_TABLE, state, event) for state in INITIATOR_STATES for event in HandshakeEvent] + [
    ("responder", RESPONDER_TABLE, state, event) for state in RESPONDER_STATES for event in HandshakeEvent
]
CLOSED = (HandshakeState.IDLE, HandshakeState.ESTABLISHED, HandshakeState.FAILED)


@pytest.mark.parametrize(("role", "table", "state", "event"), CASES)
def test_handshake_follows_its_table(role: str, table: Table, state: HandshakeState, event: HandshakeEvent) -> None:
    """Each event leads to the state in the table, and raises MalformedMessage or InvalidRequest if there is none."""
    scene = arrange(role, state)
    assert scene.side.state is state
    after = table.get((state, event))
    if event in LOCAL_EVENTS or state in CLOSED:
        if after is None:
            with pytest.raises(InvalidRequest):
                apply_event(scene, event)
            assert scene.side.state is state
        else:
            apply_event(scene, event)
            assert scene.side.state is after
        return
    if after is None or event is HandshakeEvent.FAULT:
        with pytest.raises(MalformedMessage):
            apply_event(scene, event)
        assert scene.side.state is HandshakeState.FAILED
    elif after is HandshakeState.FAILED:
        with pytest.raises(HandshakeRefused) as refused:
            apply_event(scene, event)
        assert refused.value.by_peer
        assert scene.side.state is HandshakeState.FAILED
    else:
        apply_event(scene, event)
        assert scene.side.state is after
    assert (scene.side.channel is not None) == (scene.side.state is HandshakeState.ESTABLISHED)


@pytest.mark.parametrize(
    ("table", "first"), [(INITIATOR_TABLE, HandshakeState.IDLE), (RESPONDER_TABLE, HandshakeState.HELLO_AWAITED)]
)
def test_all_handshake_states_are_reachable_and_two_are_final(table: Table, first: HandshakeState) -> None:
    reached = {first}
    for _ in HandshakeState:
        reached |= {after for (state, _), after in table.items() if state in reached}
    named = {state for state, _ in table} | set(table.values())
    assert reached == named
    assert named - {state for state, _ in table} == {HandshakeState.ESTABLISHED, HandshakeState.FAILED}
