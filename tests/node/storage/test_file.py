"""Opening and decoding files that a person names."""

import os
from pathlib import Path

import pytest

from shoal.node.process.regular_file import open_file
from shoal.node.storage.file import decode_text


def test_directory_device_or_pipe_is_rejected_at_once(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"x")
    with open_file(tmp_path / "file") as file:
        assert file.read() == b"x"
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "loop").symlink_to("loop")
    for name, expected in {
        "pipe": "a pipe or a device",
        ".": "Is a directory",
        "none": "No such file",
        "loop": "levels",
    }.items():
        with pytest.raises(OSError, match=expected):
            open_file(tmp_path / name)
    with pytest.raises(OSError, match="a pipe or a device"):
        open_file(Path("/dev/zero"))


def test_utf8_is_read_with_or_without_a_bom_and_utf16_is_rejected() -> None:
    assert decode_text("é\r\n".encode()) == decode_text("é\r\n".encode("utf-8-sig")) == "é\r\n"
    with pytest.raises(ValueError, match="save it as UTF-8"):
        decode_text("x".encode("utf-16"))
    with pytest.raises(ValueError, match="not valid UTF-8"):
        decode_text(b"\x80")
