"""With an operator key, only the operator can change the cluster's keys."""

import pytest

from shoal.protocol.error import BadSignature
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.wire.key_change import KeyChange, KeyStep, derive_key_id, encode_key_change
from tests.protocol.security.sample import NOW_MS
from tests.protocol.security.verifier_sample import CLUSTER, ONE, OPERATOR, OTHER, make_verifier, signed

KEY = bytes(range(32))

pytestmark = [pytest.mark.parametrize("step", KeyStep), pytest.mark.parametrize("rotates", [False, True])]


def change_by(issuer, step, rotates):
    """Return the unsigned body of a key change."""
    key = KEY if step is KeyStep.ADD else derive_key_id(KEY)
    return encode_key_change(issuer.id, issuer.public_key, step, NOW_MS, key, rotates=rotates)


def test_only_the_operators_key_change_is_accepted(step, rotates):
    """A validly signed change by a member or a stranger is ignored, and one in the operator's name is a forgery."""
    verifier = Verifier(CLUSTER, {ONE.id: ONE.public_key}.get, operator_key=OPERATOR.public_key)
    for issuer in (ONE, OTHER):
        raw = signed(issuer, change_by(issuer, step, rotates))
        assert verifier.open_statement(raw) is None
        assert verifier.recall(raw) is None
    assert isinstance(verifier.open_statement(signed(OPERATOR, change_by(OPERATOR, step, rotates))), KeyChange)
    with pytest.raises(BadSignature):
        verifier.open_statement(signed(ONE, change_by(OPERATOR, step, rotates)))


def test_without_an_operator_key_a_members_key_change_is_accepted(step, rotates):
    """The same bytes that the operator key excludes are otherwise valid."""
    assert isinstance(make_verifier(ONE).open_statement(signed(ONE, change_by(ONE, step, rotates))), KeyChange)
