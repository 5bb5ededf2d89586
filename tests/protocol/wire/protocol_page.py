"""Reads the examples in docs/protocol.md."""

import re

from tests.support import ROOT

PAGE = ROOT / "docs/protocol.md"


def shown(name: str) -> bytes:
    """Return the bytes of an example."""
    found = re.search(rf'^```hex title="{name}"\n(.*?)^```$', PAGE.read_text(), re.MULTILINE | re.DOTALL)
    return bytes.fromhex(found.group(1)) if found else b""
