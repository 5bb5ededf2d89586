"""What `make up` and `make test` do when a wheel is missing or the index fails. The real pip reads a local index."""

import hashlib
import os
import shutil
import sys
import tarfile
import threading
import venv
import zipfile
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.effort import long_cases
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

PROJECT = """
[build-system]
requires = ["builder>=1"]
[project]
dependencies = ["capped>=1,<3"]
[dependency-groups]
dev = []
"""


class Project:
    """A lock file, an index and an empty environment."""

    def __init__(self, directory):
        self.directory = directory
        self.index = directory / "index"
        self.index.mkdir()
        self.lock = ""
        self.source = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": self.index.as_uri()}
        (directory / "pyproject.toml").write_text(PROJECT)
        venv.create(directory / "environment", symlinks=True)
        (self.packages,) = directory.glob("environment/lib/python*/site-packages")
        (self.packages / "pip").symlink_to(Path(find_spec("pip").origin).parent)

    def add_wheel(self, name, version, requires=""):
        stem = f"{name.replace('-', '_')}-{version}"
        metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
        with zipfile.ZipFile(self.index / f"{stem}-py3-none-any.whl", "w") as wheel:
            wheel.writestr(f"{stem}.dist-info/METADATA", metadata + (requires and f"Requires-Dist: {requires}\n"))
            wheel.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
            wheel.writestr(f"{stem}.dist-info/RECORD", "")
        return Path(wheel.filename)

    def add_source(self, name, version):
        """Add a release without a wheel. Any attempt to build it fails, because it is empty."""
        file = self.index / f"{name}-{version}.tar.gz"
        tarfile.open(file, "w:gz").close()
        return file

    def pin(self, name, version, file):
        self.lock += f"{name}=={version} \\\n    --hash=sha256:{hashlib.sha256(file.read_bytes()).hexdigest()}\n"

    def pin_wheel(self, name, requires=""):
        self.pin(name, "2", self.add_wheel(name, "2", requires))

    def pin_source(self, name):
        self.pin(name, "2", self.add_source(name, "2"))

    def install(self, *options, silence_max_s=30):
        (self.directory / "test.lock").write_text(self.lock)
        environ = {name: value for name, value in os.environ.items() if not name.startswith("PIP_")}
        environ |= {"PIP_CONFIG_FILE": os.devnull, "PIP_NO_CACHE_DIR": "1", "no_proxy": "*", **self.source}
        environ["PYTHONPATH"] = str(ROOT / "tools")
        script = f"import install as i; i.RETRY_PAUSES_S = (0,); i.SILENCE_MAX_S = {silence_max_s}; i.main()"
        command = ("environment/bin/python", "-c", script, "test.lock", *options)
        return run(*command, cwd=self.directory, env=environ)

    def installed(self):
        return {path.stem for path in self.packages.glob("*.dist-info")}


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    project.pin_wheel("first")
    return project


def test_locked_release_is_used_although_there_is_a_newer_one(project):
    project.add_wheel("first", "3")
    project.pin_wheel("google-re2")
    done = project.install()
    assert project.installed() == {"first-2", "google_re2-2"}
    assert len(done.stdout.splitlines()) == 1


def test_required_packages_omit_the_optional_ones(project):
    project.pin_wheel("google-re2")
    assert project.install("--required").returncode == 0
    assert project.installed() == {"first-2"}


def test_packages_without_a_wheel_are_left_out_or_replaced(project):
    project.pin_source("google-re2")
    project.pin_source("capped")
    project.add_wheel("capped", "2.5")
    project.add_wheel("capped", "3")
    project.pin_wheel("last")
    done = project.install()
    assert (done.returncode, done.stderr) == (0, "")
    assert project.installed() == {"first-2", "capped-2.5", "last-2"}
    assert "google-re2" in done.stdout
    assert "capped" in done.stdout


def test_package_that_needs_the_locked_release_moves_with_it(project):
    project.pin_wheel("outer", requires="core==2")
    project.pin_source("core")
    project.add_wheel("core", "3")
    project.add_wheel("outer", "3", requires="core==3")
    assert project.install().returncode == 0
    assert project.installed() == {"first-2", "outer-3", "core-3"}


def test_older_release_is_no_substitute(project):
    """The case of an Intel Mac, for which only old releases of cryptography have wheels."""
    project.pin_source("cryptography")
    project.add_wheel("cryptography", "1")
    done = project.install()
    problem, remedy = done.stderr.splitlines()
    assert done.returncode == 1
    assert "cryptography" in problem
    assert "PYTHON=" in remedy


def test_index_without_the_package_is_not_blamed_on_the_interpreter(project):
    shutil.rmtree(project.index)
    done = project.install()
    assert done.returncode == 1
    assert "No matching distribution found for first" in done.stderr
    assert "PYTHON=" not in done.stderr


def test_wheel_with_another_hash_is_not_replaced(project):
    project.pin("changed", "2", project.add_source("other", "2"))
    project.add_wheel("changed", "2")
    project.add_wheel("changed", "3")
    done = project.install()
    assert done.returncode == 1
    assert "HASHES" in done.stderr
    assert not project.installed()


def test_optional_wheel_that_is_newer_than_the_lock_is_left_out(project):
    project.pin_source("gevent")
    project.add_wheel("gevent", "2")
    assert project.install().returncode == 0
    assert project.installed() == {"first-2"}


def test_index_that_lags_behind_is_named(project):
    project.pin("lagging", "2", project.add_source("other", "2"))
    project.add_wheel("lagging", "1")
    assert "lacks lagging 2" in project.install().stderr


def test_build_requirement_comes_from_the_other_lock(project):
    runtime = project.lock
    project.pin_wheel("builder")
    project.pin_wheel("unwanted")
    project.add_wheel("builder", "3")
    (project.directory / "development.lock").write_text(project.lock)
    project.lock = runtime
    assert project.install("--build-lock", "development.lock").returncode == 0
    assert project.installed() == {"first-2", "builder-2"}


# --- an index that fails ---------------------------------------------------------------------------


class IndexHandler(BaseHTTPRequestHandler):
    """Serves a project's files. The server's `faults` has the statuses of the next responses to each path."""

    def do_GET(self):
        faults = self.server.faults.get(self.path)
        status, body = (faults.pop(0), b"") if faults else (200, self._read())
        self.send_response(status)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("WWW-Authenticate", "Basic")
        if self.server.retry_after:
            self.send_header("Retry-After", self.server.retry_after)
        self.end_headers()
        self.wfile.write(body)

    def _read(self):
        if not self.path.endswith("/"):
            return (self.server.files / self.path[1:]).read_bytes()
        return "".join(f'<a href="/{file.name}">file</a>' for file in self.server.files.iterdir()).encode()

    def log_message(self, *_arguments):
        pass


@pytest.fixture
def index(project):
    """Serve the project's index on loopback, at a URL with credentials. It has a release newer than the lock."""
    project.add_wheel("first", "3")
    with HTTPServer(("127.0.0.1", 0), IndexHandler) as server:
        server.files, server.faults, server.retry_after = project.index, {}, ""
        server.name = f"127.0.0.1:{server.server_port}"
        project.source = {"PIP_INDEX_URL": f"http://someone:hunter2@{server.name}/simple"}
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


PAGE = "/simple/first/"
WHEEL = "/first-2-py3-none-any.whl"


def assert_blames_the_index(done, project, index):
    assert (done.returncode, project.installed()) == (1, set())
    assert index.name in done.stderr.splitlines()[-1]
    assert not any(word in done.stdout + done.stderr for word in ("someone", "hunter2", "PYTHON="))


@pytest.mark.parametrize(("path", "status"), [(PAGE, 429), (PAGE, 502), (WHEEL, 502)])
def test_locked_release_is_installed_after_one_failed_request(project, index, path, status):
    index.faults[path] = [status]
    assert project.install().returncode == 0
    assert project.installed() == {"first-2"}


@pytest.mark.parametrize(
    ("path", "statuses"), [(PAGE, [504, 504]), (PAGE, [401] * 9), (WHEEL, [401] * 9), (PAGE, [404]), (PAGE, [200])]
)
def test_index_that_fails_is_named_without_credentials(project, index, path, statuses):
    """The 200 is an empty page."""
    index.faults[path] = list(statuses)
    assert_blames_the_index(project.install(), project, index)


def test_status_is_named_after_pip_has_retried_it(project, index):
    """Unlike a 504, a 502 is retried by pip itself, which then reports it in other words."""
    project.source["PIP_RETRIES"] = "1"
    index.faults[PAGE] = [502] * 9
    done = project.install()
    assert_blames_the_index(done, project, index)
    assert "502" in done.stderr.splitlines()[-1]


@pytest.mark.parametrize("path", [PAGE, WHEEL])
def test_index_that_asks_for_a_long_wait_is_named(project, index, path):
    index.faults[path], index.retry_after = [429], "3600"
    assert_blames_the_index(project.install(silence_max_s=5), project, index)


def test_optional_package_is_not_left_out_because_the_index_fails(project, index):
    project.pin_wheel("gevent")
    index.faults["/simple/gevent/"] = [504, 504]
    assert_blames_the_index(project.install(), project, index)


def test_missing_wheel_is_replaced_although_a_request_failed(project, index):
    project.pin_source("capped")
    project.add_wheel("capped", "2.5")
    index.faults["/simple/capped/"] = [429]
    assert project.install().returncode == 0
    assert project.installed() == {"first-2", "capped-2.5"}


# --- the Makefile's choice of an environment ------------------------------------------------------


@pytest.fixture
def checkout(tmp_path):
    """Return a directory with the Makefile and an environment of this interpreter, in which `marker` is a file."""
    directory = tmp_path / "a checkout"
    directory.mkdir()
    shutil.copy(ROOT / "Makefile", directory)
    make_environment(directory, sys.executable)
    (directory / ".venv/marker").touch()
    return directory


def make_environment(directory, python=""):
    return run("make", ".venv/bin/pip", f"PYTHON={python}", cwd=directory)


def test_environment_of_the_named_interpreter_is_kept(checkout):
    for python in ("", sys.executable, checkout / ".venv/bin/python"):
        assert make_environment(checkout, python).returncode == 0
    assert make_environment(checkout, "no-such-python").returncode != 0
    assert (checkout / ".venv/marker").exists()


@pytest.mark.parametrize("change", ["another interpreter", *long_cases("removed interpreter", "moved checkout")])
def test_stale_environment_is_replaced(checkout, change):
    python = checkout / ".venv/bin/python"
    if change == "moved checkout":
        checkout = checkout.rename(checkout.with_name("moved"))
    else:
        python.unlink()
    if change == "another interpreter":
        python.write_text("#!/bin/sh\necho /usr 3.99.0\n")
        python.chmod(0o755)
    assert make_environment(checkout, sys.executable).returncode == 0
    assert not (checkout / ".venv/marker").exists()
    assert run(checkout / ".venv/bin/pip", "--version").returncode == 0


@pytest.mark.long
def test_environment_without_pip_is_kept(checkout):
    for path in (*checkout.glob(".venv/lib/*/site-packages/pip*"), *checkout.glob(".venv/bin/pip*")):
        path.rename(checkout / path.name.replace("pip", f"removed-from-{path.parent.name}"))
    assert make_environment(checkout).returncode == 0
    assert (checkout / ".venv/marker").exists()
    assert (checkout / ".venv/bin/pip").exists()


@pytest.mark.long
def test_only_the_link_to_an_environment_elsewhere_is_replaced(checkout):
    elsewhere = (checkout / ".venv").rename(checkout.with_name("elsewhere"))
    (checkout / ".venv").symlink_to(elsewhere)
    (elsewhere / "bin/python").unlink()
    assert make_environment(checkout, sys.executable).returncode == 0
    assert (elsewhere / "marker").exists()
