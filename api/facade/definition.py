"""Reads a service definition by the strict rules that apply to configuration files."""

from collections.abc import Mapping
from typing import Any

from shoal.node.config.definition_rules import DefinitionRules
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.fields import Fields, Undecoded
from shoal.protocol.catalog.registration import read_service
from shoal.protocol.catalog.service import Service, name_service
from shoal.protocol.error import InvalidRequest


def read_definition(given: Mapping[str, Any]) -> tuple[Service, list[CheckDefinition], list[str]]:
    """Return the service, its checks, and a warning for each key that has no effect.

    Raises:
        InvalidRequest: a key is unknown, a value is invalid, or parts contradict each other.
    """
    warnings: list[str] = []
    try:
        service, checks = read_service(Fields(DefinitionRules(warnings.append, is_toml=False).service(given)))
    except Undecoded as error:
        raise InvalidRequest(error.reason) from None
    return name_service(service), checks, warnings
