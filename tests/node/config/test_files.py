"""The files of a configuration: which are read, in which order, and how they are merged."""

import re
from pathlib import Path
from typing import Any

import pytest

from shoal.node.config.load import Source, load
from shoal.node.config.parse import ConfigError


def write(directory: Path, files: dict[str, str]) -> None:
    """Write files, with the folders that they are in."""
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def test_files_are_read_in_order_of_name(tmp_path: Path) -> None:
    """A later file overrides an earlier one, lists are joined, tags merged, and flags override all."""
    write(
        tmp_path,
        {
            "main.toml": 'region = "main"\ndatacenter = "main"\nname = "main"\njoin = ["a"]\ntags = {a = "1", b = "1"}',
            "first/20.toml": 'datacenter = "20"\njoin = ["a", "c"]\ntags = {b = "2"}',
            "first/10.toml": 'datacenter = "10"\nname = "n10"\njoin = ["b"]',
            "second/05.toml": 'name = "n05"',
        },
    )
    directories = (str(tmp_path / "first"), str(tmp_path / "second"))
    loaded = load(
        {"config": str(tmp_path / "main.toml"), "config_dir": directories, "reap_after": "2h"}, {"HOME": "/h"}
    )
    config = loaded.config
    assert (config.region, config.datacenter, config.name) == ("main", "20", "n05")
    assert (config.join, dict(config.tags)) == (("a", "b", "c"), {"a": "1", "b": "2"})
    assert loaded.sources["datacenter"] == Source("file", str(tmp_path / "first/20.toml"))
    assert loaded.sources["tags"] == Source("file", f"{tmp_path / 'main.toml'}, {tmp_path / 'first/20.toml'}")
    assert loaded.sources["reap_after"] == Source("flag", "--reap-after")
    assert loaded.sources["bind"] == Source("default")


def test_files_of_other_kinds_are_left_out(tmp_path: Path) -> None:
    """Hidden files, folders and other endings are not read, and a file that is named twice is read once."""
    service = '[[service]]\nname = "web"\n'
    broken = dict.fromkeys((".#a.toml", "inner/a.toml", "a.toml.bak", "README", "environment"), "invalid TOML")
    write(tmp_path, {"a.toml": service, **broken})
    (tmp_path / "inner.toml").mkdir()
    flags: dict[str, Any] = {"config": str(tmp_path / "a.toml")}
    environ = {"HOME": "/h", "SHOAL_CONFIG_DIR": f"{tmp_path}, {tmp_path}/"}
    assert [one.name for one in load(flags, environ).config.definitions.services] == ["web"]


@pytest.mark.parametrize(
    ("files", "sentence"),
    [
        ({"a.hcl": "service {}"}, "in DIR/a.hcl: service 1: Missing service name"),
        ({"a.toml": "bnid = 1"}, "in DIR/a.toml: unknown setting 'bnid'; did you mean 'bind'?"),
        ({"a.toml": "[[servce]]"}, "in DIR/a.toml: unknown setting 'servce'; did you mean 'service'?"),
        (
            {"a.toml": "tags = {a='1'}", "b.toml": "[tags]\n" + "\n".join(f"k{n}='1'" for n in range(30))},
            "in DIR/b.toml: tags, merged with its value in DIR/a.toml: too many tags: 31 (the limit is 30)",
        ),
        ({"a.toml": "http_tls_cert = '/c'"}, "http_tls_cert and http_tls_key must be set together"),
        ({"a.json": "{"}, "in DIR/a.json: invalid JSON: "),
        ({"a.json": "[]"}, "in DIR/a.json: expected an object with service, services, check or checks"),
        ({"a.json": "[" * 100_000}, "in DIR/a.json: its values are nested too deeply"),
        ({"a.json": '{"services": {"name": "web", "port": NaN}}'}, "in DIR/a.json: invalid JSON: NaN is not a number"),
    ],
)
def test_invalid_file_is_named_in_the_error(files: dict[str, str], sentence: str, tmp_path: Path) -> None:
    write(tmp_path, files)
    with pytest.raises(ConfigError, match=re.escape(sentence.replace("DIR", str(tmp_path)))) as refused:
        load({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})
    assert "\n" not in str(refused.value)


def test_dangling_symlink_is_rejected(tmp_path: Path) -> None:
    """Skipping it would silently lose its settings."""
    (tmp_path / "a.toml").symlink_to(tmp_path / "nowhere")
    with pytest.raises(ConfigError, match=r"a\.toml cannot be read: No such file"):
        load({"config_dir": (str(tmp_path),)}, {"HOME": "/h"})
