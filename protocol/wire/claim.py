"""The encoding of a claim, which datagrams and streams share.

A claim is the raw bytes of a statement, or `[raw bytes, age in seconds]` if its age is not 0.
"""

from collections.abc import Callable
from typing import Any

from shoal.protocol.wire.field import (
    expect_blob,
    expect_fields,
    expect_int,
)
from shoal.protocol.wire.message import (
    Claim,
)
from shoal.protocol.wire.statement import (
    CLAIM_SIZE_MAX,
    Statement,
)

OpenStatement = Callable[[bytes], Statement | None]
"""Verifies a statement's raw bytes. Returns None if the author is unknown; the decoder then skips the claim."""

AGE_S_MAX = 100 * 365 * 86_400


def encode_claim(claim: Claim) -> object:
    """Return a claim as an item of a msgpack array."""
    return (claim.statement.raw, claim.age_s) if claim.age_s else claim.statement.raw


def encoded_claim_size(claim: Claim) -> int:
    """Return an upper bound on the encoded size of a claim, in bytes."""
    return len(claim.statement.raw) + 3 + (6 if claim.age_s else 0)


def read_claim(item: Any, open_statement: OpenStatement) -> Claim | None:
    """Decode and verify a claim. Return None if `open_statement` skips it."""
    age_s = 0
    if type(item) is tuple:
        item, age = expect_fields(item, "claim", 2)
        age_s = expect_int(age, "age", AGE_S_MAX)
    statement = open_statement(expect_blob(item, "statement", CLAIM_SIZE_MAX))
    return None if statement is None else Claim(statement, age_s)
