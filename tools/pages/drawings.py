"""Generate the documentation tables that mirror tables in the code.

Run `python -m tools.pages.drawings` to update the text between each `<!-- drawn: NAME -->` and `<!-- end -->` marker.
"""

import re
from collections import defaultdict
from collections.abc import Callable

from shoal.protocol.swim.standing import TIME_LIMITS, TRANSITIONS, Standing
from shoal.simulations.checkers import ALL_CHECKERS, Checker
from shoal.simulations.checkers.false_positives import FalsePositives
from tests.protocol.swim.bench import ME, started
from tests.support import ROOT
from tools.pages.token_table import draw_tokens

PAGES = (
    ROOT / "SECURITY.md",
    ROOT / "docs/design/simulator.md",
    ROOT / "docs/design/membership.md",
)
BLOCK = re.compile(r"(?<=<!-- drawn: )(\w+)( -->\n).*?(?=<!-- end -->)", re.DOTALL)


def draw_reactions() -> str:
    """Return the table of member events and their handlers."""
    rows = ["| Event | Published when | Handlers, in order |", "|---|---|---|"]
    for event, chosen in started(ME).reactions.items():
        names = ", ".join(f"`{reaction.__qualname__.lstrip('_')}`" for reaction in chosen)
        rows.append(f"| {event.name} | {event.value} | {names} |")
    return "\n".join(rows) + "\n"


def draw_standings() -> str:
    """Return the table of a node's standings, and the table of the inputs that change them."""
    rows = ["| Standing | Meaning | Time limit, in probe intervals |", "|---|---|---|"]
    rows += [f"| {one.name} | {one.value} | {TIME_LIMITS.get(one, '')} |" for one in Standing]
    rows += ["", "| Input | Meaning | Transitions |", "|---|---|---|"]
    for input, transitions in TRANSITIONS.items():
        sources = defaultdict(list)
        for before, after in transitions.items():
            sources[after].append(before.name)
        arrows = "<br>".join(f"{', '.join(names)} → {after.name}" for after, names in sources.items())
        rows.append(f"| {input.name} | {input.value} | {arrows} |")
    return "\n".join(rows) + "\n"


def draw_laws() -> str:
    """Return the table of the invariants that the simulator checks in every run."""
    checkers: list[type[Checker]] = [*ALL_CHECKERS, FalsePositives]
    laws = [(checker.name, (checker.__doc__ or "").partition("\n")[0]) for checker in checkers]
    laws.append(("convergence", "After the last fault ends, all running members agree before a deadline."))
    return "".join(["| Name | Invariant |\n|---|---|\n", *(f"| {name} | {law} |\n" for name, law in laws)])


DRAWINGS: dict[str, Callable[[], str]] = {
    "reactions": draw_reactions,
    "standings": draw_standings,
    "laws": draw_laws,
    "tokens": draw_tokens,
}


def redraw(page: str) -> str:
    """Return the page with its generated tables updated."""
    return BLOCK.sub(lambda block: f"{block[1]}{block[2]}{DRAWINGS[block[1]]()}", page)


def main() -> None:
    """Update the pages in place."""
    for page in PAGES:
        page.write_text(redraw(page.read_text()))


if __name__ == "__main__":
    main()
