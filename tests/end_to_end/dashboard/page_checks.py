"""Accessibility checks and hostile input for the dashboard."""

from tests.support import ROOT
from tests.support.browser import Page

AXE = ROOT / ".clients" / "npm-axe" / "node_modules" / "axe-core" / "axe.min.js"
HOSTILE = "<img src=x onerror=alert(1)>"


def violations(page: Page) -> list[str]:
    """Return what axe-core finds, each with the first element that it names."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text() + "; true")
    shown = "`${one.id} (${one.impact}): ${one.nodes[0].html.slice(0, 200)}`"
    found: list[str] = page.evaluate(f"axe.run().then((found) => found.violations.map((one) => {shown}))")
    return found
