"""`tools.after_release` stores all of a release's files or none, in a small repository with fake writers."""

import json
import re

import pytest
from click.testing import CliRunner

from shoal.benchmarks import release
from tests.compatibility.recordings import RELEASED, recording_names
from tests.support.programs import run
from tools import after_release

VERSION = "99.0.0"
CHANGELOG = f"# Changelog\n\n## {VERSION}\n\n- A change.\n"
SURFACE = {"settings": {"name": "NAME", "brand_new": "FLAG"}}


def write_output(name, checkout, file):
    assert (checkout / "pyproject.toml").is_file()
    file.write_text(json.dumps(SURFACE))
    return 0


def write_table(root, version, commit):
    (root / "releases.toml").write_text(f'"{version}" = "{commit}"\n"0.8.0" = "a6ffa5e8"\n')


def read_files(root):
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


def invoke():
    return CliRunner().invoke(after_release.main, catch_exceptions=False)


@pytest.fixture
def root(tmp_path, monkeypatch):
    """Return a repository whose only commit is the newest release."""
    (tmp_path / "released").mkdir()
    for name in ("0.8.0.json", "0.8.0-responses.json", "0.8.0-breaks.txt", "0.8.0.tar.xz"):
        (tmp_path / "released" / name).touch()
    (tmp_path / "CHANGELOG.md").write_text(CHANGELOG)
    (tmp_path / "pyproject.toml").write_text(f'[project]\nversion = "{VERSION}"\n')
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false")
    for arguments in (("init",), ("add", "."), ("commit", "--message", "Release")):
        assert run(*git, *arguments, cwd=tmp_path).returncode == 0
    write_table(tmp_path, VERSION, run(*git, "rev-parse", "HEAD", cwd=tmp_path).stdout.strip())
    monkeypatch.setattr(release, "ROOT", tmp_path)
    monkeypatch.setattr(release, "RELEASES_FILE", tmp_path / "releases.toml")
    monkeypatch.setattr(after_release, "RELEASED", tmp_path / "released")
    monkeypatch.setattr(after_release, "CHANGELOG", tmp_path / "CHANGELOG.md")
    monkeypatch.setattr(after_release, "run_module", write_output)
    return tmp_path


@pytest.mark.slow
@pytest.mark.parametrize("above", ["", "## Unreleased\n\n- A later change.\n\n"], ids=["no heading", "heading"])
def test_release_is_recorded(root, above):
    changelog = root / "CHANGELOG.md"
    changelog.write_text(CHANGELOG.replace("## ", above + "## "))
    assert invoke().exit_code == 0
    stored = {str(path.relative_to(root / "released")) for path in read_files(root / "released")}
    assert stored == {*after_release.list_outputs(VERSION).values(), "0.8.0.tar.xz"}
    assert json.loads((root / f"released/{VERSION}.json").read_text()) == SURFACE
    assert changelog.read_text() == CHANGELOG.replace("## ", (above or "## Unreleased\n\n") + "## ")


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", ["no new row", "missing commit", "wrong commit", "no heading", "failing writer", "failing copy"]
)
def test_failure_changes_no_file(root, monkeypatch, fault):
    def fail_in_last_writer(name, checkout, file):
        write_output(name, checkout, file)
        return int(name == list(after_release.list_outputs(VERSION))[-1])

    match fault:
        case "no new row":
            assert invoke().exit_code == 0
        case "missing commit":
            write_table(root, VERSION, "0" * 40)
        case "wrong commit":
            write_table(root, "99.1.0", release.commit_of(VERSION))
            (root / "CHANGELOG.md").write_text("## 99.1.0\n")
        case "no heading":
            (root / "CHANGELOG.md").write_text("## Unreleased\n")
        case "failing writer":
            monkeypatch.setattr(after_release, "run_module", fail_in_last_writer)
        case "failing copy":
            (root / "CHANGELOG.tmp").symlink_to(root / "missing/file")
    before = read_files(root)
    assert invoke().exit_code == 1
    assert read_files(root) == before


def test_table_and_archives_have_the_same_releases():
    """Tests take their cases from the table, so a line that is misspelled or out of order would drop some unnoticed."""
    stored = [path.name.removesuffix(".tar.xz") for path in RELEASED.glob("*.tar.xz")]
    versions = [name for name in stored if re.fullmatch(r"[\d.]+(-build\d)?", name)]
    versions.sort(key=lambda version: [int(number) for number in re.findall(r"\d+", version)])
    assert release.releases_since("0.1.0-build2") == versions, "after adding a release: make after-release"


def test_only_the_previous_release_has_a_recorded_surface():
    stored = {path.name for path in RELEASED.rglob("*.json")}
    assert stored == set(recording_names(release.previous_release()).values())


def test_output_names_match_the_stored_files():
    stored = {path.name for path in RELEASED.glob("0.8.0*")}
    assert stored <= set(after_release.list_outputs("0.8.0").values())
