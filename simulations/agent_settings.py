"""Lets `--set` take the agent's own settings, as far as they affect the engine."""

from dataclasses import fields
from typing import Any

from shoal.node.config.config import BY_KEY
from shoal.node.config.parse import read_text
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.settings import Settings

ENGINE_FIELDS = {
    one.name.removesuffix("_s"): one.name for one in fields(Settings) if one.name.removesuffix("_s") in BY_KEY
}
"""The field of the engine's `Settings` for each agent setting that has one."""


def read_agent_setting(name: str, text: str) -> dict[str, Any]:
    """Return the change to the engine's settings, which is empty if the agent has no such setting.

    Raises:
        InvalidRequest: the value is invalid, or the setting has no effect on an engine.
    """
    key = name.replace("-", "_")
    if key not in BY_KEY:
        return {}
    if key not in ENGINE_FIELDS:
        raise InvalidRequest(
            f"{key} has no effect on a scenario, which runs only the engine: see shoal.testing.simulate"
        )
    return {ENGINE_FIELDS[key]: read_text(BY_KEY[key], (text,), f"--set {name}")}
