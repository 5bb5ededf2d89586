"""Code that tests share belongs in tests/support, or in a plain module beside them."""

import re

import pytest

from tests.support import ROOT

IMPORT = re.compile(r"^ *(?:from [\w.]+ )?import (?:\([^)]*\)|[^#\n]*)", re.MULTILINE)


@pytest.mark.slow
def test_no_module_imports_a_test_module():
    found = [
        f"{file.relative_to(ROOT)}: {statement}"
        for folder in ("tests", "tools")
        for file in (ROOT / folder).rglob("*.py")
        for statement in IMPORT.findall(file.read_text())
        if re.search(r"\btest_", statement)
    ]
    assert found == []
