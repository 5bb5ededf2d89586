"""The `filter` parameter: the fields that each listing offers, and Consul's errors for a bad expression."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from shoal.api.consul.messages import failed
from shoal.api.filter.expression import BadFilter
from shoal.api.filter.filter import Filter, bind_filter, keep_all, read_expression
from shoal.api.filter.regexp import SlowRegexp
from shoal.api.filter.schema import Schema


def read_filter(text: str, schema: Schema, *, is_lazy: bool = False) -> Filter:
    """Compile a filter expression; an empty one is `keep_all`.

    With `is_lazy`, selectors are not validated until the first entry is tested, as in Consul's /v1/agent/checks.

    Raises:
        Problem: 500 if the expression is too long, is malformed or names an unknown field. The returned filter raises
            it too when `matches` takes too long.
    """
    if not text:
        return keep_all
    bind = cache(lambda: bind_filter(expression, schema))
    try:
        expression = read_expression(text)
        if not is_lazy:
            bind()
    except BadFilter as error:
        raise failed(f"Failed to create boolean expression evaluator: {error}") from None

    def keep(entry: Mapping[str, Any]) -> bool:
        try:
            return bind()(entry)
        except (BadFilter, SlowRegexp) as error:
            raise failed(str(error)) from None

    return keep
