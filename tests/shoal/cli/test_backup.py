"""`shoal backup` and `shoal restore`."""

from pathlib import Path

import pytest
import trio

from shoal.node.storage.state import open_state
from shoal.protocol.ulid import format_ulid
from tests.shoal.cli.conftest import Run


async def _make_node(directory: Path) -> str:
    state = await open_state(directory)
    await state.commit_start(0)
    await state.aclose()
    return format_ulid(state.identity.id)


@pytest.mark.parametrize("inner", ["", "shoal"], ids=["directory", "inner directory"])
def test_backup_and_restore_identify_the_node(run: Run, tmp_path: Path, inner: str) -> None:
    id = trio.run(_make_node, tmp_path / "former" / inner)
    written = run("backup", str(tmp_path / "file"), "--data-dir", str(tmp_path / "former"))
    assert (written.exit_code, id in written.stdout) == (0, True)
    restored = run("restore", str(tmp_path / "file"), "--data-dir", str(tmp_path / "new"))
    assert (restored.exit_code, id in restored.stdout) == (0, True)
    assert "original node is stopped" in restored.stdout


@pytest.mark.parametrize(
    ("words", "code", "sentence"),
    [
        (("backup", "{}/file", "--data-dir", "{}/none"), 1, "does not exist"),
        (("restore", "{}/none", "--data-dir", "{}/new"), 1, "does not exist"),
        (("restore", "{}/none"), 2, "--data-dir"),
        (("backup",), 2, "FILE"),
    ],
    ids=["no node", "no backup", "no directory", "no file"],
)
def test_bad_input_is_reported_and_nothing_is_written(
    run: Run, tmp_path: Path, words: tuple[str, ...], code: int, sentence: str
) -> None:
    result = run(*(word.format(tmp_path) for word in words))
    assert result.exit_code == code
    assert sentence in result.stderr
    assert list(tmp_path.iterdir()) == []
