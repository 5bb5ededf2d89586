"""`shoal init` writes a working, secured configuration, or changes nothing."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from shoal.agent.dry_run import check_start
from shoal.cli import init as init_module
from shoal.cli.root import shoal
from shoal.node.config.inherited import inherit_settings, share_settings
from shoal.node.config.load import load_config
from shoal.node.storage import file
from shoal.node.storage.key_file import read_signing_key
from shoal.protocol.license.signing_key import format_public_key
from tests.support import ROOT

SAMPLE = ROOT / "deploy" / "debian" / "shoal.toml"
NAMES = ["cluster.key", "operator.key", "shoal.toml"]


def run_init(directory):
    return CliRunner().invoke(shoal, ["init", str(directory)])


def snapshot(directory):
    return {
        path: path.readlink() if path.is_symlink() else path.is_dir() or path.read_bytes()
        for path in directory.rglob("*")
    }


@pytest.mark.parametrize("name", ["a/b", 'it\'s "my" \\ $HOME {é} 🐟', "my\xa0cluster", "James'"])
def test_the_printed_command_loads_secure_settings_from_any_directory(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    result = run_init(name)
    assert result.exit_code == 0, result.output
    monkeypatch.chdir("/")
    printed = result.output.split("`")[1]
    *command, path = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {printed}"], encoding="utf-8").splitlines()
    assert command == ["shoal", "agent", "--config"]
    config = load_config({"config": path}, {"HOME": str(tmp_path)})
    check_start(config)
    assert config.key_file == tmp_path / name / "cluster.key"
    assert (config.acl, config.cluster_tokens, config.join_requires_token) == (True,) * 3
    operator = read_signing_key(tmp_path / name / "operator.key")
    assert config.revocation_operator_key == format_public_key(operator.public_key)


@pytest.mark.parametrize(("flags", "http"), [([], "127.0.0.1:4646"), (["--tls"], "0.0.0.0:4646")])
def test_other_hosts_are_served_only_with_tls(tmp_path, flags, http):
    assert CliRunner().invoke(shoal, ["init", str(tmp_path), *flags]).exit_code == 0
    first = load_config({"config": tmp_path / "shoal.toml"}, {"HOME": str(tmp_path)})
    joined = inherit_settings(load_config({}, {"HOME": str(tmp_path)}), share_settings(first, "CA" if flags else None))
    for config in (first, joined):
        assert (str(config.http), config.offer_metrics) == (http, bool(flags))


def test_the_tls_lines_are_valid_when_uncommented(tmp_path):
    run_init(tmp_path)
    path = tmp_path / "shoal.toml"
    path.write_text(path.read_text().replace("\n#http", "\nhttp"))
    config = load_config({"config": path}, {"HOME": str(tmp_path)})
    assert (config.http_tls_cert, config.http_tls_key) == (tmp_path / "tls.crt", tmp_path / "tls.key")


@pytest.mark.parametrize("umask", [0, 0o077])
def test_modes_do_not_depend_on_the_umask(tmp_path, umask):
    former = os.umask(umask)
    try:
        run_init(tmp_path / "new")
    finally:
        os.umask(former)
    assert [(tmp_path / "new" / name).stat().st_mode & 0o777 for name in (".", *NAMES)] == [0o755, 0o600, 0o600, 0o644]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(
    "create",
    [Path.touch, Path.mkdir, lambda path: path.write_text("# mine\n"), lambda path: path.symlink_to("missing")],
    ids=["empty", "directory", "comment", "dangling link"],
)
def test_nothing_is_written_if_a_name_is_taken(tmp_path, name, create):
    create(tmp_path / name)
    before = snapshot(tmp_path)
    result = run_init(tmp_path)
    assert (result.exit_code, snapshot(tmp_path)) == (1, before)
    assert name in result.output


@pytest.mark.parametrize("name", ["file", "file/below", "line\nbreak", "\udcff"])
def test_an_unusable_directory_is_reported(tmp_path, name):
    (tmp_path / "file").touch()
    before = snapshot(tmp_path)
    result = run_init(tmp_path / name)
    assert isinstance(result.exception, SystemExit)
    assert snapshot(tmp_path) == before


def test_the_sample_of_the_package_is_kept_and_the_unit_is_suggested(tmp_path, monkeypatch):
    shutil.copy(SAMPLE, tmp_path)
    (tmp_path / "shoal.service").touch()
    monkeypatch.setattr(init_module, "SERVICE_DIRECTORY", tmp_path)
    monkeypatch.setattr(init_module, "UNIT_DIRECTORIES", [tmp_path])
    assert "`systemctl enable --now shoal`" in run_init(tmp_path).output
    assert (tmp_path / "shoal.toml.sample").read_text() == SAMPLE.read_text()
    assert load_config({"config": tmp_path / "shoal.toml"}, {"HOME": str(tmp_path)}).acl


@pytest.mark.parametrize("name", ["shoal.toml", "shoal.toml.sample"])
def test_an_edited_sample_is_left_alone(tmp_path, name):
    shutil.copy(SAMPLE, tmp_path)
    (tmp_path / name).write_text(SAMPLE.read_text().replace("#join", "join"))
    before = snapshot(tmp_path)
    result = run_init(tmp_path)
    assert (result.exit_code, snapshot(tmp_path)) == (1, before)
    source, target = shlex.split(result.output.split("`")[1])[-2:]
    Path(source).rename(target)
    assert run_init(tmp_path).exit_code == 0


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("below", [".", "a/b"])
def test_a_failed_write_is_rolled_back(tmp_path, monkeypatch, name, below):
    def create_file(path, mode, create=file.create_file):
        if path.name == name:
            raise OSError(28, "No space left on device")
        return create(path, mode)

    shutil.copy(SAMPLE, tmp_path)
    before = snapshot(tmp_path)
    monkeypatch.setattr(file, "create_file", create_file)
    assert (run_init(tmp_path / below).exit_code, snapshot(tmp_path)) == (1, before)


@pytest.mark.parametrize("name", ["a\nb", "caf\udce9"])
def test_directory_that_a_configuration_cannot_name_is_rejected(tmp_path, monkeypatch, name):
    monkeypatch.setattr(Path, "absolute", lambda path: tmp_path / name / path)  # not every file system allows the name
    result = run_init("prod")
    assert (result.exit_code, list(tmp_path.iterdir())) == (1, [])
    assert "choose another directory" in result.output
