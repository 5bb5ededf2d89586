"""Generate the diagrams in docs/pictures: a cluster and its clients, member statuses, and the path of a datagram.

Run `python -m tools.pages.diagram` to update them.
"""

import re
from collections.abc import Callable
from html import escape
from math import cos, pi, sin
from typing import NamedTuple

from shoal.node.config.config import BY_KEY
from shoal.protocol.status import Status
from shoal.simulations.checkers.status_history import LEGAL
from tests.support import ROOT
from tools.pages.svg import PICTURES, picture

RULES = """
text{font:14px system-ui,-apple-system,"Segoe UI",sans-serif;fill:var(--text);text-anchor:middle}
.soft{fill:var(--soft);font-size:12px} .code{font-family:ui-monospace,Menlo,Consolas,monospace;font-size:12px}
.start{text-anchor:start} rect{fill:var(--panel);stroke:var(--line)} .line{fill:none;stroke:var(--soft)}
.thin{stroke:var(--line)} .alive{stroke:var(--alive)} .suspect{stroke:var(--suspect)} .failed{stroke:var(--failed)}
.left{stroke:var(--left)} marker path{fill:var(--soft)} circle{fill:var(--soft)}
"""
HEAD = (
    '<defs><marker id="tip" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="8" markerHeight="8" '
    'orient="auto-start-reverse"><path d="M0 0L8 4L0 8z"/></marker></defs>'
)
CAUSES = {
    (Status.ALIVE, Status.SUSPECT): "accused by a member",
    (Status.ALIVE, Status.LEFT): "leaves",
    (Status.SUSPECT, Status.FAILED): "suspicion times out",
    (Status.SUSPECT, Status.LEFT): "leaves",
    (Status.FAILED, Status.LEFT): "force-leave",
}
"""Labels for the transitions that happen within one incarnation."""
BACK = "higher incarnation"


class Curve(NamedTuple):
    """An arrow drawn as a quadratic Bezier curve, and the position of its label."""

    start: tuple[int, int]
    control: tuple[int, int]
    end: tuple[int, int]
    label: tuple[int, int]


PLACES = {Status.ALIVE: (90, 170), Status.SUSPECT: (400, 100), Status.FAILED: (690, 100), Status.LEFT: (400, 290)}
CURVES = {
    (Status.ALIVE, Status.SUSPECT): Curve((145, 152), (240, 90), (340, 94), (258, 84)),
    (Status.SUSPECT, Status.ALIVE): Curve((340, 112), (250, 170), (150, 170), (262, 178)),
    (Status.SUSPECT, Status.FAILED): Curve((460, 100), (545, 100), (630, 100), (545, 90)),
    (Status.FAILED, Status.ALIVE): Curve((690, 78), (330, -70), (60, 148), (390, 10)),
    (Status.SUSPECT, Status.LEFT): Curve((400, 122), (400, 200), (400, 268), (428, 215)),
    (Status.FAILED, Status.LEFT): Curve((680, 122), (640, 270), (460, 284), (692, 235)),
    (Status.ALIVE, Status.LEFT): Curve((110, 192), (190, 280), (340, 284), (212, 250)),
    (Status.LEFT, Status.ALIVE): Curve((340, 302), (90, 330), (80, 192), (90, 310)),
}


def draw_cluster() -> str:
    """Draw a five-node cluster and the clients that query it."""
    http, gossip = (str(BY_KEY[key].default).rpartition(":")[2] for key in ("http", "bind"))
    centre, radius = (380, 190), 120
    places = [(centre[0] + radius * sin(n * 2 * pi / 5), centre[1] - radius * cos(n * 2 * pi / 5)) for n in range(5)]
    lines = [
        f'<path class="line thin" d="M{x:.0f} {y:.0f}L{u:.0f} {v:.0f}"/>'
        for number, (x, y) in enumerate(places)
        for u, v in places[number + 1 :]
    ]
    boxes = [_box(x, y, 76, f"node {number}", "alive") for number, (x, y) in enumerate(places, 1)]
    asked = [
        ((90, 60), places[4], ["your application", f"HTTP :{http}"]),
        ((90, 320), places[3], ["Consul clients", "--consul-http"]),
        ((670, 60), places[1], ["dashboard", f":{http}/ui/"]),
        ((670, 320), places[2], ["Prometheus", "/metrics"]),
    ]
    for (x, y), (u, v), (name, how) in asked:
        side = 1 if x < u else -1
        boxes.append(_box(x, y, 140, name))
        boxes.append(_arrow(f"M{x + side * 72} {y}L{u - side * 42:.0f} {v:.0f}"))
        boxes.append(_text(x, y + 36, how, "code"))
    note = _text(centre[0], 192, "encrypted gossip", "soft") + _text(centre[0], 208, f"UDP and TCP :{gossip}", "soft")
    return picture("A cluster and its clients", (760, 370), RULES, [HEAD, *lines, *boxes, note])


def draw_statuses() -> str:
    """Draw the member statuses and the transitions between them."""
    parts = [HEAD, '<circle cx="20" cy="170" r="6"/>', _arrow("M28 170L34 170"), _text(38, 205, "joins", "soft")]
    for status, (x, y) in PLACES.items():
        parts.append(_box(x, y, 112, status.value, status.value))
    for status, following in LEGAL.items():
        back = [Status.ALIVE] if status is not Status.ALIVE else []
        for one in dict.fromkeys([*(each for each in following if each is not status), *back]):
            curve = CURVES[status, one]
            (a, b), (c, d), (e, f) = curve.start, curve.control, curve.end
            parts.append(_arrow(f"M{a} {b}Q{c} {d} {e} {f}"))
            parts.append(_text(*curve.label, CAUSES.get((status, one), BACK), "soft"))
    parts.append(_text(400, 330, "Members that failed or left are removed after 24 hours (reap_after).", "soft"))
    return picture("Member status transitions", (760, 345), RULES, parts)


def draw_datagram() -> str:
    """Draw the steps under "Receiving a datagram" in ARCHITECTURE.md, using the first clause of each."""
    page = (ROOT / "ARCHITECTURE.md").read_text()
    section = page[page.index("## Receiving a datagram") : page.index("## Registering a service")]
    steps = re.findall(r"^\d\. ((?:.+\n)(?:   .+\n)*)", section, re.MULTILINE)
    parts = [HEAD]
    for number, step in enumerate(steps):
        y = 28 + number * 58
        file, does = re.findall(r"`(\w+/[\w/]+\.py)` ([^.,;:(`]+)", " ".join(step.split()))[0]
        parts.append(f'<rect x="1" y="{y - 22}" width="758" height="44" rx="6"/>')
        parts.append(_text(16, y + 5, f"{number + 1}  {file}", "code start"))
        parts.append(_text(330, y + 5, does.strip(), "start"))
        if number:
            parts.append(_arrow(f"M40 {y - 36}L40 {y - 23}"))
    return picture("The path of a datagram through a node", (760, 58 * len(steps)), RULES, parts)


def _box(x: float, y: float, width: int, text: str, kind: str = "") -> str:
    left, top = x - width / 2, y - 20
    return (
        f'<rect class="{kind}" x="{left:.0f}" y="{top:.0f}" width="{width}" height="40" rx="8"/>{_text(x, y + 5, text)}'
    )


def _text(x: float, y: float, text: str, kind: str = "") -> str:
    return f'<text class="{kind}" x="{x:.0f}" y="{y:.0f}">{escape(text)}</text>'


def _arrow(path: str) -> str:
    return f'<path class="line" marker-end="url(#tip)" d="{path}"/>'


DIAGRAMS: dict[str, Callable[[], str]] = {
    "cluster.svg": draw_cluster,
    "statuses.svg": draw_statuses,
    "datagram.svg": draw_datagram,
}


def main() -> None:
    """Write the pictures."""
    for name, draw in DIAGRAMS.items():
        (PICTURES / name).write_text(draw())


if __name__ == "__main__":
    main()
