"""Setup for every test: the Hypothesis profile, a clean environment and default signal handling."""

import fcntl
import gc
import logging
import os
import pickle
import re
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings, strategies

from shoal.node.process.repeat_limit import REPEATS
from shoal.node.runtime.supervisor import fail_on_errors
from tests.support import ROOT
from tests.support.effort import examples, required_markers
from tests.support.slow_report import SlowReport
from tests.support.strange_server import closed_port

settings.register_profile(
    "suite",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    print_blob=bool(os.environ.get("CI")),
    derandomize=bool(os.environ.get("CI")),  # a commit passes or fails; new examples are for those who work on it
    max_examples=examples(100),
)
settings.load_profile("suite")

MEMORY = Path("/dev/shm")
MEMORY_FREE_MIN = 2 << 30
"""A run writes some hundred MiB."""


def _write_to_memory() -> None:
    """Put all temporary files on a memory disk, if it has room: the fsyncs of a real disk are minutes of a run."""
    if "TMPDIR" in os.environ or not os.access(MEMORY, os.W_OK):
        return
    memory = os.statvfs(MEMORY)
    if memory.f_bavail * memory.f_frsize > MEMORY_FREE_MIN and not memory.f_flag & os.ST_NOEXEC:
        os.environ["TMPDIR"] = tempfile.tempdir = str(MEMORY)


_write_to_memory()  # before pytest asks for a directory; its workers and the agents inherit it

FETCHED_PROGRAMS = ROOT / ".clients" / "bin"
"""Where `make clients` puts Serf, Consul, Prometheus, Traefik and Nomad."""
os.environ["PATH"] = os.pathsep.join((str(FETCHED_PROGRAMS), os.environ.get("PATH", os.defpath)))
os.environ["CHECKPOINT_DISABLE"] = "1"  # HashiCorp's programs check for updates otherwise

WHOLE_AGENTS = Path(__file__).parent / "end_to_end"
ONLY_PROCESS_TESTS = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.end_to_end\b", re.MULTILINE)
NOT_FOR_TESTS = {
    "NOTIFY_SOCKET",
    "INVOCATION_ID",
    "CREDENTIALS_DIRECTORY",
    "WATCHDOG_USEC",
    "WATCHDOG_PID",
    "NO_COLOR",
    "FORCE_COLOR",
    "COLUMNS",
    "LINES",
}


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(SlowReport())


def pytest_itemcollected(item: pytest.Item) -> None:
    """A test that starts processes is slow, unless it is one of the few smoke tests."""
    if item.get_closest_marker("end_to_end") and not item.get_closest_marker("smoke"):
        item.add_marker(pytest.mark.slow)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the files that have no selected test, which each worker would import in vain."""
    if collection_path.suffix != ".py":
        return None
    text = collection_path.read_text()
    required = required_markers(config)
    has_only_process_tests = ONLY_PROCESS_TESTS.search(text) is not None
    if "end_to_end" in required and "mark.end_to_end" not in text:
        return True
    if "not end_to_end" in required and has_only_process_tests:
        return True
    if "not slow" in required and has_only_process_tests and "mark.smoke" not in text:
        return True
    return None


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    with path.open("rb") as file:
        with suppress(OSError):  # some file systems have no locks
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let one worker at a time import a file, so that the first compiles it and the others load its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with _locked(collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Begin with the smoke tests, and then whole benchmarks and scenarios: a long test must not come last."""
    items.sort(key=lambda item: item.path.is_relative_to(WHOLE_AGENTS))
    if "not slow" in required_markers(config):
        items.sort(key=lambda item: not item.get_closest_marker("smoke"))
    with _locked(Path(__file__)):  # the first worker fills Hypothesis's caches of source constants and Unicode tables
        yield
        if any(item.get_closest_marker("hypothesis") for item in items):
            strategies.text().validate()


def pytest_collection() -> None:
    """Collect garbage less often: with the default thresholds it takes a large share of the suite's CPU time."""
    gc.set_threshold(400_000, 10, 10)


def pytest_collection_finish() -> None:
    """Exempt the imported modules and collected tests, which live until the end, from garbage collection."""
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable(config: pytest.Config):
    """Pickle a worker's reports, three per test. xdist's own serializer takes four times as long."""
    data = yield
    return {"pickled": pickle.dumps(data)} if data and hasattr(config, "workerinput") else data


@pytest.hookimpl(tryfirst=True)
def pytest_report_from_serializable(data: dict) -> None:
    """Unpickle a report's fields in place, for pytest's own hook."""
    if "pickled" in data:
        data.update(pickle.loads(data.pop("pickled")))


if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # Behind a shell's `&` the tests, and all that they start, ignore SIGINT, and would interrupt in vain.
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    # Under nohup, child processes would ignore SIGHUP too. Unlike SIG_IGN, a handler is not inherited across exec.
    signal.signal(signal.SIGHUP, lambda *_: None)


@pytest.fixture
def closed_address() -> Iterator[str]:
    """Yield a loopback host:port that refuses connections. It stays bound, so no other program can take it."""
    with closed_port() as address:
        yield address


@pytest.fixture
def no_authority_bundle(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep each TLS context from parsing the system's bundle, which takes 0.1 s and signs no test's certificate."""
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)


@pytest.fixture(autouse=True)
def _log_as_found() -> Iterator[None]:
    """Restore the logger after a test that runs an agent; other tests read it with caplog."""
    logger = logging.getLogger("shoal")
    handlers, level, propagate = logger.handlers[:], logger.level, logger.propagate
    yield
    logger.handlers[:], logger.propagate = handlers, propagate
    logger.setLevel(level)
    REPEATS.forget()  # else a test would not see a warning that the one before it logged


@pytest.fixture(autouse=True)
def _no_contained_error(request: pytest.FixtureRequest) -> Iterator[list[tuple[str, BaseException]]]:
    """Fail a test in which a node of this process has contained an error, unless it asks for `contained_errors`."""
    with fail_on_errors() as errors:
        yield errors
        if "contained_errors" in request.fixturenames:
            errors.clear()


@pytest.fixture
def contained_errors(_no_contained_error) -> list[tuple[str, BaseException]]:
    """Return the list to which each contained error is added, with the name of its part."""
    return _no_contained_error


@pytest.fixture(autouse=True)
def _no_settings_from_the_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove SHOAL_*, the service manager's socket and settings of colours from the environment."""
    for name in list(os.environ):
        if name.startswith("SHOAL_") or name in NOT_FOR_TESTS:
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _no_data_directory_of_the_user(monkeypatch, tmp_path_factory):
    """Keep commands from reading the token or database of an agent that the developer has run."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path_factory.getbasetemp() / "data-home"))
