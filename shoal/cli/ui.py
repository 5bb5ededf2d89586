"""The `ui` command."""

import shutil
import subprocess
import sys

import click

from shoal.api.native.answers import CodeAnswer
from shoal.cli.output import print_text
from shoal.cli.session import Session, agent_command


@click.command()
@click.option("--open", "is_opened", is_flag=True, help="Open the dashboard in a browser.")
@agent_command
def ui(session: Session, is_opened: bool) -> None:
    """Print the URL of the agent's dashboard.

    If the agent requires a token (--acl), the URL signs you in with read-only access. It works once and expires after a
    minute. The session lasts for up to eight hours, and ends when the token that ran this command does.

    \b
    Example:
      shoal ui --open
    """
    requires_token = _requires_token(session)  # comes first, because a request settles the URL's scheme
    url = f"{session.client.url}/ui/"
    if requires_token:
        url += "#code=" + session.client.request("POST", "/v1/cluster/sign-in/codes", answer=CodeAnswer)["code"]
    session.report({"url": url}, url)
    if is_opened and not _open(url):
        print_text("could not start a browser; open the URL manually", err=True)


def _open(url: str) -> bool:
    """Open a URL in the desktop's browser, and return whether that worked."""
    opener = shutil.which("open" if sys.platform == "darwin" else "xdg-open")
    if opener is None:
        return False
    done = subprocess.run([opener, url], stdin=subprocess.DEVNULL, capture_output=True, check=False)
    return done.returncode == 0


def _requires_token(session: Session) -> bool:
    """Return whether the dashboard's requests would be rejected without a token."""
    token, session.client.token = session.client.token, ""
    try:
        return session.client.exchange("GET", "/v1/cluster/tags").status in {401, 403}
    finally:
        session.client.token = token
