"""The parser of registrations lists the keys that had no effect."""

from itertools import combinations

import pytest

from shoal.node.config.definition_rules import DefinitionRules
from shoal.protocol.catalog.check import CheckKind
from shoal.protocol.catalog.fields import Fields
from shoal.protocol.catalog.registration import read_check, read_service
from shoal.protocol.error import InvalidRequest

# By exclusion, so that a new kind of check is tested too.
WITHOUT_ADDRESS = {CheckKind.NONE, CheckKind.TTL, CheckKind.SCRIPT, CheckKind.DOCKER, CheckKind.ALIAS}
WITH_ADDRESS = [kind.value for kind in CheckKind if kind not in WITHOUT_ADDRESS]


def test_ignored_keys_have_their_path_and_the_valid_keys():
    fields = Fields(
        {
            "name": "web",
            "Prot": 80,
            "Locality": {"Region": "eu"},
            "Blank": {"a": [None]},
            "meta": {"anything": "goes"},
            "weights": {"passing": 1, "warn": 1},
            "tagged_addresses": {"lan": {"addr": "a"}},
            "checks": [{"ttl": "1s", "time_to_live": "2s"}] * 2,
        }
    )
    read_service(fields)
    ignored = {str(key): key.known for key in fields.ignored()}
    assert list(ignored) == ["Prot", "Locality", "weights.warn", "tagged_addresses.addr", "checks.time_to_live"]
    assert "port" in ignored["Prot"]
    assert ignored["weights.warn"] == {"passing", "warning"}


def test_overridden_kind_of_check_is_ignored():
    fields = Fields({"Name": "c", "ID": "c", "CheckID": "c", "TTL": "1s", "HTTP": "http://h/", "Interval": "1s"})
    assert read_check(fields).ttl_s == 1
    assert [key.path for key in fields.ignored()] == [("HTTP",)]


@pytest.mark.parametrize("keys", list(combinations([*WITH_ADDRESS, "script"], 2)), ids="+".join)
def test_check_with_two_types_loses_neither_silently(keys):
    body = {"name": "c", "interval": "1s"} | dict.fromkeys(keys, "127.0.0.1:1")
    fields = Fields(body)
    winner = read_check(fields).kind.value
    assert {winner, *map(str, fields.ignored())} == set(keys)
    with pytest.raises(InvalidRequest, match="contradict each other"):
        DefinitionRules(lambda _: None, is_toml=True).check(body)
