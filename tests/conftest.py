"""Setup for every test: the Hypothesis profile, the selection and order of tests, and common fixtures."""

import gc
import logging
import os
import pickle
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings, strategies

from shoal.node.process.repeat_limit import REPEATS
from shoal.node.runtime.supervisor import fail_on_errors
from tests.support import memo_check, surroundings
from tests.support.cost_report import CostReport
from tests.support.effort import examples, required_markers
from tests.support.locks import locked
from tests.support.parts import Part, parse_part
from tests.support.passed_record import PassedRecord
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

surroundings.establish()  # before pytest starts its workers, which inherit them, as the agents do
memo_check.install()

WHOLE_AGENTS = Path(__file__).parent / "end_to_end"
ONLY_PROCESS_TESTS = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.end_to_end\b", re.MULTILINE)
ONLY_SLOW_TESTS = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.slow\b", re.MULTILINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", action="store_true", help="report the CPU time of each folder and the slowest cases")
    parser.addoption("--part", type=parse_part, metavar="3/8", help="run one of several parts of the selection")
    parser.addoption("--passed", type=Path, metavar="FILE", help="omit the tests in FILE, and add those that pass")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(SlowReport())
    if config.option.costs:
        config.pluginmanager.register(CostReport())
    if config.option.part:
        config.pluginmanager.register(Part(*config.option.part))
    if config.option.passed:
        config.pluginmanager.register(PassedRecord(config.option.passed, is_worker=hasattr(config, "workerinput")))


def pytest_itemcollected(item: pytest.Item) -> None:
    """A test that starts processes is slow, unless it is one of the few smoke tests."""
    if item.get_closest_marker("end_to_end") and not item.get_closest_marker("smoke"):
        item.add_marker(pytest.mark.slow)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("unprivileged") and os.geteuid() == 0:
        pytest.skip("root may read and write every file")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the files that have no selected test, which each worker would import in vain."""
    if collection_path.suffix != ".py":
        return None
    text = collection_path.read_text()
    required = required_markers(config)
    has_only_process_tests = ONLY_PROCESS_TESTS.search(text) is not None
    if any(f"mark.{name}" not in text for name in required & {"end_to_end", "unprivileged"}):
        return True
    if "not end_to_end" in required and has_only_process_tests:
        return True
    if "not slow" in required and has_only_process_tests and "mark.smoke" not in text:
        return True
    if "not slow" in required and ONLY_SLOW_TESTS.search(text):
        return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let one worker at a time import a file, so that the first compiles it and the others load its bytecode."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with locked(collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Begin with the smoke tests, and then whole benchmarks and scenarios: a long test must not come last."""
    items.sort(key=lambda item: item.path.is_relative_to(WHOLE_AGENTS))
    if "not slow" in required_markers(config):
        items.sort(key=lambda item: not item.get_closest_marker("smoke"))
    with locked(Path(__file__)):  # the first worker fills Hypothesis's caches of source constants and Unicode tables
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


@pytest.fixture
def closed_address() -> Iterator[str]:
    """Yield a loopback host:port that refuses connections. It stays bound, so no other program can take it."""
    with closed_port() as address:
        yield address


@pytest.fixture
def short_tmp_path() -> Iterator[Path]:
    """Yield a directory directly below /tmp. A Unix socket needs one, since its path may have only 103 bytes."""
    parent = "/tmp" if os.access("/tmp", os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="shoal-", dir=parent) as name:
        yield Path(name)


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
    """Remove the options of the tests, such as SHOAL_EXAMPLES, which an agent would take for mistyped settings."""
    for name in surroundings.TEST_OPTIONS:
        monkeypatch.delenv(name, raising=False)


@pytest.fixture(autouse=True)
def _no_data_directory_of_the_user(monkeypatch, tmp_path_factory):
    """Keep commands from reading the token or database of an agent that the developer has run."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path_factory.getbasetemp() / "data-home"))
