"""Hypothesis strategies for claims about members."""

from hypothesis import strategies as st

from shoal.protocol.wire.field import INCARNATION_MAX
from shoal.protocol.wire.key_change import KeyStep
from shoal.protocol.wire.message import (
    Claim,
)
from shoal.protocol.wire.statement import CAPABILITIES, Statement
from tests.protocol.swim.bench import FIRST
from tests.protocol.wire.sample import author

PEOPLE = [author(index) for index in range(1, 7)]  # ME among them
OPERATOR = author(200)

who = st.sampled_from(PEOPLE)
incarnations = st.sampled_from([FIRST - 1, FIRST, FIRST, FIRST + 1, FIRST + 2, FIRST + 9, INCARNATION_MAX])
ages = st.sampled_from([0, 0, 0, 5, 3_600, 86_400, 10**9])
statements: st.SearchStrategy[Statement] = st.one_of(
    st.builds(
        lambda w, i, g, s, name: w.record(i, has_left=g, start=s, name=name, capabilities=CAPABILITIES),
        who,
        incarnations,
        st.booleans(),
        st.integers(1, 2),
        st.sampled_from([None, "twin", "other"]),
    ),
    st.builds(lambda w, s, i: w.accuse(s.id, i), who, who, incarnations),
    st.builds(lambda w, s, i, p: w.evict(s.id, i, prune=p), who, who, incarnations, st.booleans()),
    st.builds(
        lambda w, s, v, r: w.revoke(s.id, v, revoked=r), st.just(OPERATOR), who, st.integers(1, 4), st.booleans()
    ),
    st.builds(lambda w, r: w.add_key(bytes(32), rotates=r), who, st.booleans()),
    st.builds(lambda w, k: w.change_key(KeyStep.RETIRE, k), who, st.just(b"key1")),
)
claims = st.builds(Claim, statements, ages)
some_claims = st.lists(claims, max_size=4).map(tuple)
