"""Interactions, accessibility checks and hostile input for the dashboard."""

from tests.support import ROOT
from tests.support.browser import Page

AXE = ROOT / ".clients" / "npm-axe" / "node_modules" / "axe-core" / "axe.min.js"
HOSTILE = "<img src=x onerror=alert(1)>"
READABLE = """[...document.querySelectorAll(%r)].filter((one) => {
  const text = new Range();
  text.selectNodeContents(one);
  const { right, top, bottom } = [...text.getClientRects()].at(-1) ?? {};
  return right && one.contains(document.elementFromPoint(right - 2, (top + bottom) / 2));
}).map((one) => one.textContent.trim())"""
"""The texts of the matching elements whose last letter is on screen."""


def expect(page: Page, selector: str, texts: list[str]) -> None:
    """Wait until the visible elements that match a selector have these texts."""
    visible = f"[...document.querySelectorAll({selector!r})].filter((one) => one.checkVisibility())"
    page.wait(f"JSON.stringify({visible}.map((one) => one.textContent)) === JSON.stringify({texts!r})")


def click(page: Page, selector: str) -> None:
    """Click an element once it exists."""
    page.wait(f"!!document.querySelector({selector!r})")
    page.evaluate(f"document.querySelector({selector!r}).click()")


def enter(page: Page, id: str, text: str) -> None:
    """Type into a field."""
    page.evaluate(f"document.getElementById({id!r}).focus()")
    page.call("Input.insertText", text=text)


def reload(page: Page) -> None:
    """Reload, and wait for the new document."""
    page.evaluate("window.isOld = true")
    page.call("Page.reload")
    page.wait("!window.isOld && document.readyState === 'complete'")


def sign_in(page: Page, token: str) -> None:
    """Enter a token once the dashboard asks for one."""
    page.wait("document.getElementById('login').open")
    enter(page, "token", token)
    click(page, "#login button")


def violations(page: Page) -> list[str]:
    """Return what axe-core finds, each with the first element that it names."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text() + "; true")
    shown = "`${one.id} (${one.impact}): ${one.nodes[0].html.slice(0, 200)}`"
    found: list[str] = page.evaluate(f"axe.run().then((found) => found.violations.map((one) => {shown}))")
    return found


def lanes(status: str) -> str:
    """Return a selector for the names of the timeline's lanes that have a bar of this status."""
    return f"#timeline .lane:has(.{status}) > a"
