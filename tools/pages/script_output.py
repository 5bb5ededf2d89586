"""Update the output that the manual shows below its simulation scripts, which changes with the node's behavior."""

import re
from contextlib import chdir, redirect_stdout
from io import StringIO
from tempfile import TemporaryDirectory

from tests.support import ROOT

PAGES = (ROOT / "README.md", ROOT / "docs/simulations.md")
EXAMPLE = re.compile(r"(?P<head>```python\n(?P<script>[^`]*simulate\([^`]*)```\n\n```text\n)[^`]*")


def renew(page: str) -> str:
    """Return the page with what its scripts print now."""
    return EXAMPLE.sub(lambda found: found["head"] + _run(found["script"]), page)


def _run(script: str) -> str:
    with TemporaryDirectory() as directory, chdir(directory), redirect_stdout(StringIO()) as output:
        exec(script, {})
    return output.getvalue()


if __name__ == "__main__":
    for path in PAGES:
        path.write_text(renew(path.read_text()))
