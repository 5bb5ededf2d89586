"""A receipt replaces the signature check of one statement, and no other check."""

from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import BadSignature
from shoal.protocol.security.receipts import RECEIPT_SIZE, Receipts
from shoal.protocol.ulid import ClusterId
from tests.protocol.security.sample import make_record
from tests.protocol.security.verifier_sample import CLUSTER, ONE, OTHER, make_verifier

SECRET = b"own secret"
GENUINE = make_record(ONE, CLUSTER).raw
FORGED = bytes((GENUINE[0] ^ 1,)) + GENUINE[1:]


def verifier_with(table):
    verifier = make_verifier()
    verifier.receipts = Receipts(CLUSTER, SECRET)
    verifier.receipts.table = table
    return verifier


def test_statement_with_a_receipt_is_not_checked_again():
    verifier = verifier_with(Receipts(CLUSTER, SECRET).make_table([(GENUINE, ONE.public_key)]))
    verifier.check = Mock()
    assert verifier.open_statement(GENUINE).id == ONE.id
    verifier.check.assert_not_called()


@pytest.mark.parametrize(
    ("cluster", "secret", "raw", "public_key"),
    [
        pytest.param(CLUSTER, SECRET, GENUINE, ONE.public_key, id="other signature"),
        pytest.param(CLUSTER, SECRET, FORGED + b"\0", ONE.public_key, id="other text"),
        pytest.param(CLUSTER, SECRET, FORGED, OTHER.public_key, id="other key"),
        pytest.param(CLUSTER, b"other secret", FORGED, ONE.public_key, id="other node"),
        pytest.param(ClusterId(bytes(16)), SECRET, FORGED, ONE.public_key, id="other cluster"),
    ],
)
def test_receipt_for_anything_else_admits_no_forgery(cluster, secret, raw, public_key):
    verifier = verifier_with(Receipts(cluster, secret).make_table([(raw, public_key)]))
    with pytest.raises(BadSignature):
        verifier.open_statement(FORGED)


@given(st.sets(st.binary(max_size=2)), st.binary(max_size=2))
def test_table_covers_exactly_its_statements(accepted, other):
    receipts = Receipts(CLUSTER, SECRET)
    receipts.table = receipts.make_table((raw, ONE.public_key) for raw in accepted)
    for raw in (*accepted, other):
        assert receipts.covers(raw, ONE.public_key) == (raw in accepted)


def test_part_of_a_receipt_covers_nothing():
    receipts = Receipts(CLUSTER, SECRET)
    whole = receipts.make_table([(GENUINE, ONE.public_key)])
    for size in range(RECEIPT_SIZE):
        receipts.table = whole[:size]
        assert not receipts.covers(GENUINE, ONE.public_key)
