"""What the plugins that narrow a selection of tests share."""

from collections.abc import Callable

import pytest


def keep_only(is_wanted: Callable[[pytest.Item], bool], items: list[pytest.Item], config: pytest.Config) -> None:
    """Remove the other tests from `items`, and let pytest count them as deselected."""
    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)
