"""Query parameters."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.http.request import INDEX_MAX, PARAMETER_COUNT_MAX, QueryParameters, parse_bool, parse_index
from shoal.protocol.error import InvalidRequest


@pytest.mark.parametrize("text", ["1", "t", "T", "TRUE", "true", "True"])
def test_bool_true(text: str) -> None:
    """Go's six spellings of true are true."""
    assert parse_bool(text) is True


@pytest.mark.parametrize("text", ["0", "f", "F", "FALSE", "false", "False"])
def test_bool_false(text: str) -> None:
    """Go's six spellings of false are false."""
    assert parse_bool(text) is False


@pytest.mark.parametrize("text", ["", "yes", "tRUE", " true", "2", "on"])
def test_bool_refused(text: str) -> None:
    """Any other text, and the empty one, is no boolean."""
    with pytest.raises(ValueError, match="neither true nor false"):
        parse_bool(text)


@pytest.mark.parametrize("text", ["-1", "+1", "1.0", "", " 1", str(INDEX_MAX + 1), "\u0661", "9" * 5000])
def test_index_refused(text: str) -> None:
    """An index is a whole number of 64 bits without sign."""
    with pytest.raises(ValueError, match="not a valid index"):
        parse_index(text)


def test_query_repeated_parameter() -> None:
    """Of a repeated parameter `first` returns the first value, `every` all in order."""
    query = QueryParameters.parse(b"address=a%3A1&address=b&address=")
    assert query.first("address") == "a:1"
    assert query.every("address") == ["a:1", "b", ""]
    assert query.first("other") is None


def test_query_not_utf8() -> None:
    """A value that is not UTF-8 is refused where it is read; `text` accepts any bytes."""
    query = QueryParameters.parse(b"node=%ff%fe&note=%ff%fe&ok=1")
    for ask in (query.first, query.every):
        with pytest.raises(InvalidRequest, match="UTF-8 in query parameter node"):
            ask("node")
    assert (query.text("note"), query.text("none"), query.first("ok")) == ("\ufffd\ufffd", "", "1")


def test_query_malformed_escape() -> None:
    """A value with a malformed escape is refused where it is read, and empty as text."""
    query = QueryParameters.parse(b"filter=%zz&filter=x&note=a%&%=y&=z&&ok=%31")
    with pytest.raises(InvalidRequest, match="invalid percent escape in query parameter filter"):
        query.first("filter")
    assert (query.text("note"), query.first("ok"), query.first("%")) == ("", "1", None)


def test_query_too_many_parameters() -> None:
    """Too many parameters are refused."""
    QueryParameters.parse(b"&".join([b"a=1"] * PARAMETER_COUNT_MAX))
    with pytest.raises(InvalidRequest, match="more than"):
        QueryParameters.parse(b"&".join([b"a=1"] * (PARAMETER_COUNT_MAX + 1)))


@pytest.mark.parametrize(
    ("raw", "expected"), [(b"", False), (b"pretty", True), (b"pretty=1", True), (b"pretty=0", False)]
)
def test_query_pretty(raw: bytes, expected: bool) -> None:
    """Any value of `pretty` but 0 indents."""
    assert QueryParameters.parse(raw).is_pretty is expected


@pytest.mark.parametrize(
    ("raw", "sentence"),
    [
        (b"stale=maybe", "Expect `true` or `false`"),
        (b"wait=15", "Invalid wait time"),
        (b"index=-1", "Invalid index"),
    ],
)
def test_query_options_refused(raw: bytes, sentence: str) -> None:
    """Malformed options are refused with Nomad's sentences."""
    with pytest.raises(InvalidRequest, match=sentence):
        QueryParameters.parse(raw).check_options()


@pytest.mark.parametrize(
    "raw", [b"stale", b"stale=", b"stale=True", b"wait=120000ms&index=7", b"wait=&index=", b"x=y", b"x=%ff&y=%zz"]
)
def test_query_options_accepted(raw: bytes) -> None:
    """Options that clients send are accepted; unknown parameters are ignored."""
    QueryParameters.parse(raw).check_options()


@given(st.binary(max_size=300))
def test_query_any_bytes(raw: bytes) -> None:
    """Any bytes are a query or an InvalidRequest."""
    try:
        QueryParameters.parse(raw).check_options()
    except InvalidRequest:
        pass
