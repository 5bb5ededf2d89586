"""Encoding of services: round trips, bounds, and MalformedMessage as the only error."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.wire.fact import FACT_SIZE_MAX
from shoal.protocol.wire.field import pack, unpack
from tests.protocol.catalog.sample import services

WEIGHTS = 6
"""Which field of a service's value they are."""
FIRST_OPTIONAL = 8
"""The fields from this index on may have any value."""

WEB = Service(
    "web 1/\N{SNOWMAN}", "web", ("a", "b"), "10.0.0.1", 80, (("k", "v"),), True, (10, 1), (("lan", "10.1.0.1", 8_080),)
)
wire_integers = st.integers(-(2**63), 2**64 - 1)


@pytest.mark.slow
@given(services)
def test_service_round_trip(service: Service) -> None:
    """A service within all bounds is equal after decoding, and passes its own check."""
    assert Service.decode(service.id, service.encode()) == service
    assert service.checked() == service


def test_service_bytes_do_not_change() -> None:
    """The bytes of a service do not change: members of different versions decode each other's."""
    assert WEB.encode().hex() == (
        "98a37765629"
        + "2a161a162a831302e302e302e315091"
        + "92a16ba176c3920a01"
        + "9193a36c616ea831302e312e302e31cd1f90"
    )
    assert Service("a", "a").encode().hex() == "98a16190a0009" + "0c292010190"


@example(WEB, [1, 2, 3])
@given(
    st.sampled_from([WEB, Service("a", "a"), replace(WEB, socket_path="/run/web.sock", required_tags=("a",))]),
    st.one_of(st.none(), wire_integers, st.text(), st.binary(), st.lists(wire_integers)),
)
def test_service_with_a_mutated_field_is_decoded_or_malformed(service: Service, value: Any) -> None:
    """A field of another type or size is malformed; what a later version adds to the weights is ignored.

    Generating a value costs far more than decoding a service, so each value is tried in every field.
    """
    valid = unpack(service.encode())
    for index in range(len(valid)):
        fields = list(valid)
        fields[index] = value
        try:
            read = Service.decode(service.id, pack(fields))
        except MalformedMessage:
            assert index < FIRST_OPTIONAL
            continue
        if index == WEIGHTS:
            fields[index] = value[:2]
        if index < FIRST_OPTIONAL:
            assert read.encode() == pack(fields)


@pytest.mark.parametrize(
    "beyond",
    [
        {"id": "x" * 256},
        {"id": ""},
        {"id": "\N{FISH}" * 121},
        {"id": "\ud800"},
        {"name": ""},
        {"name": "x" * 256},
        {"name": "\ud800"},
        {"tags": ("x",) * 513},
        {"tags": ("x" * 4_097,)},
        {"address": "x" * 256},
        {"port": -1},
        {"port": 65_536},
        {"port": 10**30},
        {"meta": tuple((f"{n:02}", "") for n in range(65))},
        {"meta": (("", "v"),)},
        {"meta": (("k" * 129, "v"),)},
        {"meta": (("k", "v" * 513),)},
        {"meta": (("b", ""), ("a", ""))},
        {"meta": (("a", ""), ("a", ""))},
        {"weights": (-1, 1)},
        {"weights": (1, 65_536)},
        {"tagged_addresses": tuple((f"{n:02}", "", 0) for n in range(17))},
        {"tagged_addresses": (("", "a", 0),)},
        {"tagged_addresses": (("k" * 129, "a", 0),)},
        {"tagged_addresses": (("lan", "a" * 256, 0),)},
        {"tagged_addresses": (("lan", "\ud800", 0),)},
        {"tagged_addresses": (("lan", "a", 65_536),)},
        {"tagged_addresses": (("lan", "a", -1),)},
        {"tagged_addresses": (("lan", "a", 0), ("lan", "b", 0))},
        {"tagged_addresses": (("wan", "a", 0), ("lan", "b", 0))},
        {"tags": ("x" * 4_096,) * 8},
        {"tags": tuple("x" * 100 + str(n) for n in range(400))},
    ],
    ids=lambda beyond: next(iter(beyond)),
)
def test_service_beyond_its_bounds_is_refused(beyond: dict[str, Any]) -> None:
    """A service out of bounds is refused in one message, and malformed if it is another member's."""
    service = replace(WEB, **beyond)
    with pytest.raises(InvalidRequest) as refused:
        service.checked()
    assert "\n" not in str(refused.value)
    assert len(str(refused.value)) < 500
    try:
        data = service.encode()
    except OverflowError, UnicodeEncodeError:
        return
    with pytest.raises(MalformedMessage):
        Service.decode(service.id, data)


def test_service_of_3500_bytes_fits_a_fact() -> None:
    service = replace(WEB, id="\N{FISH}" * 120, tags=tuple("x" * 44 for _ in range(64)))
    service = service.checked()
    assert 3_400 < len(service.encode()) + 481 <= 3_500
    assert len(service.encode()) + 481 + 200 < FACT_SIZE_MAX


def test_long_traefik_tags_are_accepted() -> None:
    rule = "traefik.http.middlewares.test-auth.basicauth.users=" + ",".join(
        f"user{n}:$apr1$H6uskkkW$x/" for n in range(9)
    )
    service = Service("web", "web", (rule,))
    assert Service.decode("web", service.encode()) == service.checked() == service


@pytest.mark.parametrize(
    ("service", "sentence"),
    [
        (Service("a", "a", ("t",) * 513), "service 'a': too many tags: 513 (the limit is 512)"),
        (Service("a", "a", ("t",) * 900), "service 'a': too many tags: 900 (the limit is 512)"),
        (Service("a", "a", ("t" * 4_097,)), "service 'a': tag must be a string of 0 to 4096 characters"),
        (
            Service("a", "a", meta=tuple((f"{n:03}", "") for n in range(99))),
            "service 'a': too many meta entries: 99 (the limit is 64)",
        ),
    ],
)
def test_oversized_service_error_states_the_limit(service: Service, sentence: str) -> None:
    with pytest.raises(InvalidRequest) as refusal:
        service.checked()
    assert str(refusal.value) == sentence
