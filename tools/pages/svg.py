"""SVG helpers that use the dashboard's light and dark color schemes."""

import re
from html import escape

from tests.support import ROOT

PICTURES = ROOT / "docs" / "pictures"
STYLE = (ROOT / "api" / "ui" / "files" / "style.css").read_text()
COLOURS = re.findall(r"^ *--([a-z]+): (#[0-9a-f]+);", STYLE, re.MULTILINE)
"""Name and value, first those of light screens."""
LIGHT = dict(reversed(COLOURS))
DARK = dict(COLOURS)


def picture(title: str, size: tuple[int, int], rules: str, parts: list[str]) -> str:
    """Return a whole SVG; `rules` may use each colour as var(--NAME)."""
    width, height = size
    light, dark = (";".join(f"--{name}:{value}" for name, value in each.items()) for each in (LIGHT, DARK))
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" role="img">',
            f"<title>{escape(title)}</title>",
            f"<style>:root{{{light}}} @media (prefers-color-scheme:dark){{:root{{{dark}}}}}",
            f"{rules}</style>",
            *parts,
            "</svg>\n",
        ]
    )
