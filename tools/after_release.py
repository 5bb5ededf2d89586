"""Record the newest release for the compatibility tests: `python -m tools.after_release`.

The release is the first in tests/compatibility/releases.toml. This tree's recorders and writers run on an export of its
commit, and their output goes to tests/compatibility/released/. The recorded surface of its predecessor is deleted,
but the stored data stays. CHANGELOG.md then gets an "Unreleased" heading.

The output is collected in a temporary directory, so the checkout changes only after every step has succeeded.
"""

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.release import commit_of, is_in_history, list_versions, unpack
from shoal.simulations.machine import ROOT
from tests.compatibility.recordings import RELEASED, breaks_name, recording_names

CHANGELOG = ROOT / "CHANGELOG.md"
UNRELEASED_HEADING = "## Unreleased"
TABLE = "tests/compatibility/releases.toml"


def list_outputs(version: str) -> dict[str, str]:
    """Return each recorder and writer in tests/compatibility, with the path of its output below `RELEASED`."""
    outputs = recording_names(version)
    for writer in sorted(ROOT.glob("tests/compatibility/write_*.py")):
        subject = writer.stem.removeprefix("write_")
        outputs[writer.stem] = f"{version}.tar.xz" if subject == "data" else f"{version}-{subject}.tar.xz"
    return outputs


def check_not_recorded(version: str) -> None:
    """Refuse to replace a recording. It states what the release promised, and a second run could state less."""
    existing = [name for name in list_outputs(version).values() if (RELEASED / name).exists()]
    if existing:
        raise click.ClickException(
            f"the newest release, {version}, already has {', '.join(existing)} in {RELEASED}. For a new release, put "
            f'its commit at the top of {TABLE}, as in "1.2.3" = "0123abcd"'
        )


def export(version: str, directory: Path) -> Path:
    """Unpack the release's commit below `directory`, and check that it has that version."""
    commit = commit_of(version)
    if not is_in_history(version):
        raise click.ClickException(
            f"git has no commit {commit} for {version}. Check {TABLE}. In a shallow clone, run `git fetch --unshallow`."
        )
    checkout = unpack(version, directory)
    project = tomllib.loads((checkout / "pyproject.toml").read_text("utf-8"))["project"]
    if project["version"] != version:
        raise click.ClickException(f"commit {commit} has version {project['version']}, not {version}. Correct {TABLE}.")
    return checkout


def with_unreleased_heading(changelog: str, version: str) -> str:
    """Return the changelog with an "Unreleased" heading above that of the release."""
    heading = re.search(rf"^## {re.escape(version)}$", changelog, re.MULTILINE)
    if heading is None:
        raise click.ClickException(f'{CHANGELOG.name} has no heading "## {version}". Put its changes under one.')
    above, below = changelog[: heading.start()], changelog[heading.start() :]
    if UNRELEASED_HEADING in above.splitlines():
        return changelog
    return f"{above}{UNRELEASED_HEADING}\n\n{below}"


def run_module(name: str, checkout: Path, file: Path) -> int:
    """Run a recorder or writer, and return its exit status. It needs its own process, since it imports the checkout."""
    command = [sys.executable, "-m", f"tests.compatibility.{name}", str(checkout), str(file)]
    return subprocess.run(command, cwd=ROOT, check=False).returncode


def record(version: str, checkout: Path, staging: Path) -> None:
    """Write the release's files to `staging`. The writers run one at a time, because they bind the same ports."""
    outputs = list_outputs(version)
    staging.mkdir()
    for number, (module, name) in enumerate(outputs.items(), start=1):
        click.echo(f"[{number}/{len(outputs)}] {module}: {name}")
        status = run_module(module, checkout, staging / name)
        if status != 0:
            raise click.ClickException(f"tests/compatibility/{module}.py exited with {status}. No file was changed.")


def store(version: str, staging: Path) -> None:
    """Copy the release's files to `RELEASED` and update the changelog. If that fails, remove the copies again."""
    names = list_outputs(version).values()
    draft = CHANGELOG.with_suffix(".tmp")
    try:
        for name in names:
            shutil.copyfile(staging / name, RELEASED / name)
        draft.write_text(with_unreleased_heading(CHANGELOG.read_text("utf-8"), version), "utf-8")
        draft.replace(CHANGELOG)
    except BaseException:
        for name in names:
            (RELEASED / name).unlink(missing_ok=True)
        draft.unlink(missing_ok=True)
        raise


def delete_surface(version: str) -> None:
    """Delete what only the previous release needs, once it has a successor."""
    for name in (*recording_names(version).values(), breaks_name(version)):
        (RELEASED / name).unlink(missing_ok=True)


@click.command()
def main() -> None:
    """Record the newest release for the compatibility tests. Takes several minutes."""
    version, superseded, *_ = list_versions()
    check_not_recorded(version)
    try:
        with TemporaryDirectory(prefix="shoal-") as name:
            checkout = export(version, Path(name))
            # A missing heading should fail now, and not after the writers have run for minutes.
            with_unreleased_heading(CHANGELOG.read_text("utf-8"), version)
            staging = Path(name) / "released"
            record(version, checkout, staging)
            store(version, staging)
    except OSError as error:
        raise click.ClickException(f"{error}. No file was changed.") from None
    delete_surface(superseded)
    click.echo(f"Recorded {version}. Run `make test test-slow`, and commit the changed files.")


if __name__ == "__main__":
    main()
