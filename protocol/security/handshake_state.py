"""The handshake's states and transition tables."""

from enum import Enum, auto


class HandshakeState(Enum):
    """The state of one side of a handshake."""

    IDLE = auto()
    """Initiator, before `start`."""
    HELLO_SENT = auto()
    """Initiator, waiting for the responder's hello."""
    HELLO_AWAITED = auto()
    """Responder, waiting for the initiator's hello."""
    PROOF_AWAITED = auto()
    """Waiting for the peer's signature."""
    DECIDING = auto()
    """The peer is authenticated. Waiting for a call to `accept` or `refuse`."""
    ACCEPTED = auto()
    """We accepted; the peer has not decided."""
    PEER_ACCEPTED = auto()
    """The peer accepted; we have not decided."""
    ESTABLISHED = auto()
    """Both sides accepted, and `channel` is set."""
    FAILED = auto()
    """Either side rejected the other or violated the protocol."""


class HandshakeEvent(Enum):
    """The inputs of a state machine: local calls, received frames and faults."""

    START = auto()
    ACCEPT = auto()
    REFUSE = auto()
    RECEIVE_HELLO = auto()
    RECEIVE_CLEAR_REFUSAL = auto()
    RECEIVE_PROOF = auto()
    RECEIVE_ACCEPT = auto()
    RECEIVE_REFUSE = auto()
    FAULT = auto()
    """The peer violated the protocol, or was rejected before `DECIDING`."""


Table = dict[tuple[HandshakeState, HandshakeEvent], HandshakeState]

_DECISION: Table = {
    (HandshakeState.PROOF_AWAITED, HandshakeEvent.RECEIVE_PROOF): HandshakeState.DECIDING,
    (HandshakeState.PROOF_AWAITED, HandshakeEvent.RECEIVE_REFUSE): HandshakeState.FAILED,
    (HandshakeState.DECIDING, HandshakeEvent.ACCEPT): HandshakeState.ACCEPTED,
    (HandshakeState.DECIDING, HandshakeEvent.REFUSE): HandshakeState.FAILED,
    (HandshakeState.DECIDING, HandshakeEvent.RECEIVE_ACCEPT): HandshakeState.PEER_ACCEPTED,
    (HandshakeState.DECIDING, HandshakeEvent.RECEIVE_REFUSE): HandshakeState.FAILED,
    (HandshakeState.ACCEPTED, HandshakeEvent.RECEIVE_ACCEPT): HandshakeState.ESTABLISHED,
    (HandshakeState.ACCEPTED, HandshakeEvent.RECEIVE_REFUSE): HandshakeState.FAILED,
    (HandshakeState.PEER_ACCEPTED, HandshakeEvent.ACCEPT): HandshakeState.ESTABLISHED,
    (HandshakeState.PEER_ACCEPTED, HandshakeEvent.REFUSE): HandshakeState.FAILED,
    (HandshakeState.PROOF_AWAITED, HandshakeEvent.FAULT): HandshakeState.FAILED,
    (HandshakeState.DECIDING, HandshakeEvent.FAULT): HandshakeState.FAILED,
    (HandshakeState.ACCEPTED, HandshakeEvent.FAULT): HandshakeState.FAILED,
    (HandshakeState.PEER_ACCEPTED, HandshakeEvent.FAULT): HandshakeState.FAILED,
}

INITIATOR_TABLE: Table = {
    (HandshakeState.IDLE, HandshakeEvent.START): HandshakeState.HELLO_SENT,
    (HandshakeState.HELLO_SENT, HandshakeEvent.RECEIVE_HELLO): HandshakeState.PROOF_AWAITED,
    (HandshakeState.HELLO_SENT, HandshakeEvent.RECEIVE_CLEAR_REFUSAL): HandshakeState.FAILED,
    (HandshakeState.HELLO_SENT, HandshakeEvent.FAULT): HandshakeState.FAILED,
    **_DECISION,
}

RESPONDER_TABLE: Table = {
    (HandshakeState.HELLO_AWAITED, HandshakeEvent.RECEIVE_HELLO): HandshakeState.PROOF_AWAITED,
    (HandshakeState.HELLO_AWAITED, HandshakeEvent.FAULT): HandshakeState.FAILED,
    **_DECISION,
}
"""A transition that is not in a table raises MalformedMessage for a frame, and InvalidRequest for a local call."""

LOCAL_EVENTS = frozenset({HandshakeEvent.START, HandshakeEvent.ACCEPT, HandshakeEvent.REFUSE})
"""The events that the local caller triggers."""
