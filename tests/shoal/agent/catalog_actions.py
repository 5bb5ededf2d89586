"""Random operations on a catalog, for property tests."""

from typing import Any

from hypothesis import strategies as st

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.external import Part
from tests.shoal.agent.catalog_harness import CatalogHarness

_who = st.sampled_from((1, 0, 2))
_ids = st.sampled_from(("a", "A"))
_names = st.sampled_from(("web", "Web", "WEB", "db"))
_places = st.fixed_dictionaries(
    {}, optional={"rack": st.sampled_from(("r1", "r2")), "dc": st.just("dc2"), "region": st.just("eu")}
)
ACTS = st.lists(
    st.one_of(
        st.tuples(st.just("member"), _who, st.sampled_from(("n1", "n2", "N2", "web")), _places),
        st.tuples(st.just("leave"), st.integers(1, 2), st.sampled_from(("n2", "N2"))),
        st.tuples(st.sampled_from(("fail", "forget")), _who),
        st.tuples(st.just("put_service"), _who, _ids, _names, st.sampled_from(("a", "b"))),
        st.tuples(st.just("remove_service"), _who, _ids),
        st.tuples(
            st.just("put_check"),
            _who,
            st.sampled_from("xy"),
            st.sampled_from(CheckStatus),
            st.one_of(_ids, st.just("")),
        ),
        st.tuples(
            st.just("put_external_entry"),
            _who,
            st.sampled_from(("ext", "Ext", "n2")),
            st.sampled_from(Part),
            st.sampled_from(("web", "Web", "db", "")),
        ),
        st.tuples(st.just("set_coordinate"), _who, st.floats(0.001, 0.1)),
    ),
    max_size=8,
)


def begun(harness: CatalogHarness | None = None) -> CatalogHarness:
    """Return three members, each with a service and a check of it."""
    harness = harness or CatalogHarness()
    harness.put_member(1, "n2", rack="r1", region="eu")
    harness.put_member(2, "web", rack="r2")
    for who in range(3):
        harness.put_service(who, "a", "Web", "a")
        harness.put_check(who, "x", CheckStatus.PASSING, "a")
    for part in (Part.SERVICE, Part.NODE, Part.CHECK):
        harness.put_external_entry(2, "ext", part, "web")
    return harness


def act(harness: CatalogHarness, step: tuple[Any, ...]) -> None:
    """Apply one step."""
    kind, *arguments = step
    if kind == "member":
        harness.put_member(arguments[0], arguments[1], **arguments[2])
    elif kind == "leave":
        harness.put_member(*arguments, leaves=True)
    else:
        getattr(harness, kind)(*arguments)
