"""The programs in docs/embedding.md, docs/events.md and README.md run as they stand."""

import ast
import re
import sys
from pathlib import Path

import pytest

from shoal.node.storage.key_file import write_key_file
from tests.support import ROOT
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

PAGES = (ROOT / "docs" / "embedding.md", ROOT / "docs" / "events.md", ROOT / "README.md")
BLOCKS = [block for page in PAGES for block in re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)]
PRINTED = {
    "aio.Cluster(config)": "[('n1', 'alive', {'role': 'web'})]\n['127.0.0.1:8080']\n",
    "n2.fire(": "n2 b'v1.4.2'\nn1 b'v1.4.2'\nno response from ('n2',)\nb'rebuild shard 7'\n",
    "watch_service(": "[]\n[('127.0.0.1', 8080)]\n",
    "serve_http=True": "200\n",
    "watch(timeout": "['n2']\n",
    "Ring(cluster": "n3 ['n3']\nTrue\n",
    "print([(member.name, member.status.value) for member in cluster.members()])": "[('n1', 'alive')]\n",
}
"""What a program prints, by something that it contains."""


@pytest.mark.parametrize("mark", PRINTED)
def test_documented_program_prints_the_expected_output(mark: str, tmp_path: Path) -> None:
    (program,) = (block for block in BLOCKS if mark in block and "import shoal" in block)
    write_key_file(tmp_path / "cluster.key")
    (tmp_path / "program.py").write_text(program)
    done = run(sys.executable, "program.py", cwd=tmp_path)
    assert done.stdout == PRINTED[mark], done.stderr


def test_documented_snippets_have_valid_syntax() -> None:
    pieces = [block for block in BLOCKS if "import shoal" not in block]
    assert pieces
    for piece in pieces:
        ast.parse("async def piece():\n" + "".join(f"    {line}\n" for line in piece.splitlines()))
