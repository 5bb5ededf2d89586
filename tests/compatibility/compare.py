"""Compare two recorded surfaces: what would a program written for the earlier one miss in the later one?"""

from collections.abc import Iterator
from typing import Any, NamedTuple

POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
NAMED = ("POSITIONAL_OR_KEYWORD", "KEYWORD_ONLY")


class Parameter(NamedTuple):
    kind: str
    name: str
    is_optional: bool


def losses(before: dict[str, Any], now: dict[str, Any]) -> dict[str, str]:
    """Return the names of a section that are gone or have changed incompatibly, each with the reason."""
    reasons = {name: _loss(detail, now[name]) if name in now else "gone" for name, detail in before.items()}
    return {name: reason for name, reason in reasons.items() if reason}


def _loss(before: Any, now: Any) -> str:
    if before in (now, "attribute") or "null" in (before, now):  # a field can be null in one run only
        return ""
    if not (isinstance(before, dict) and isinstance(now, dict)):
        return f"was {before}, is {now}"
    if "parameters" in before:
        return "; ".join(_broken_calls(before, now))
    accepts_all = now["least"] <= before["least"] and now["most"] >= before["most"]
    return "" if accepts_all and set(now["required"]) <= set(before["required"]) else f"took {before}, takes {now}"


def _broken_calls(before: dict[str, Any], now: dict[str, Any]) -> Iterator[str]:
    """Yield the reasons why a call that fit the earlier signature might not fit the later one."""
    if before["async"] != now["async"]:
        yield "changed between sync and async"
    old, new = ([_parse(text) for text in one["parameters"]] for one in (before, now))
    by_name, kinds = {one.name: one for one in new}, {one.kind for one in new}
    for index, one in enumerate(old):
        same = by_name.get(one.name)
        if one.kind.startswith("VAR_") and one.kind not in kinds:
            yield f"*{one.name} is gone"
        if one.kind in NAMED and (same is None or same.kind not in NAMED):
            yield f"{one.name} is no longer a keyword"
        is_private = one.name == "_recording"  # only `simulate` passes it to `Result`
        if (
            one.kind in POSITIONAL
            and not is_private
            and not (
                index < len(new) and new[index].kind in POSITIONAL and (one.kind not in NAMED or new[index] is same)
            )
        ):
            yield f"{one.name} has lost its position"
    required = {one.name for one in old if not one.is_optional}
    for one in new:
        if not one.is_optional and not one.kind.startswith("VAR_") and one.name not in required:
            yield f"{one.name} is now required"


def _parse(text: str) -> Parameter:
    kind, name = text.split()
    return Parameter(kind, name.removesuffix("="), name.endswith("="))
