"""Import rules that import-linter cannot express."""

import ast
import os
import re
import subprocess
import sys
import time
from contextlib import closing
from graphlib import TopologicalSorter
from http.client import HTTPConnection

import pytest

from tests.support import ROOT

PACKAGES = ("node", "protocol", "api", "simulations", "benchmarks")


@pytest.fixture(scope="module")
def modules():
    """Return the imports and calls in each source module, by the module's name."""
    return {
        _module_name(file): [
            node
            for node in ast.walk(ast.parse(file.read_text()))
            if isinstance(node, ast.Import | ast.ImportFrom | ast.Call)
        ]
        for package in ("shoal", *PACKAGES)
        for file in (ROOT / package).rglob("*.py")
    }


def _module_name(file):
    parts = file.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts if parts[0] == "shoal" else ("shoal", *parts)).removesuffix(".__init__")


def _creates_randomness(node):
    match node:
        case ast.Import(names=names):
            return any(name.name == "random" for name in names)
        case ast.ImportFrom(module="random", names=names):
            return [name.name for name in names] != ["Random"]
        case ast.Call(func=ast.Name(id="Random")):
            return True
    return False


def _imported(nodes, modules):
    """Yield the modules that `nodes` import, including lazy imports and those inside functions."""
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.module and not node.level:
            for name in node.names:
                submodule = f"{node.module}.{name.name}"
                yield submodule if submodule in modules else node.module
        elif isinstance(node, ast.Import):
            yield from (name.name for name in node.names)


@pytest.mark.slow
def test_protocol_takes_randomness_as_an_argument(modules):
    """The protocol uses `Random` only as a type, so a seed determines a whole simulation."""
    pure = {name: nodes for name, nodes in modules.items() if name.startswith("shoal.protocol")}
    assert pure
    assert [(name, node.lineno) for name, nodes in pure.items() for node in nodes if _creates_randomness(node)] == []


def test_utc_time_reads_no_clock():
    """The one protocol module that may import `datetime` uses only its calendar."""
    tree = ast.parse((ROOT / "protocol/license/utc_time.py").read_text())
    attributes = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)}
    assert not attributes & {"now", "utcnow", "today", "fromtimestamp", "astimezone"}


@pytest.mark.slow
def test_packages_are_imported_through_shoal(modules):
    """Importing both `shoal.node` and `node` would define every class twice."""
    imports = [(name, imported) for name, nodes in modules.items() for imported in _imported(nodes, modules)]
    assert [(name, imported) for name, imported in imports if imported.partition(".")[0] in PACKAGES] == []


@pytest.mark.slow
def test_no_import_cycles(modules):
    """No module imports itself through others."""
    graph = {name: {*_imported(nodes, modules)} & modules.keys() - {name} for name, nodes in modules.items()}
    assert sorted(TopologicalSorter(graph).static_order()) == sorted(modules)


def _loaded(log):
    """Return the packages and modules in the output of `-X importtime`."""
    names = set(re.findall(r"^import time:.*\| +(\S+)$", log, re.MULTILINE))
    return names | {name.rpartition(".")[0] for name in names}


@pytest.mark.slow
def test_importing_the_package_loads_none_of_its_modules():
    program = "import sys, shoal.client; dir(shoal); print(*sorted(m for m in sys.modules if m[:5] == 'shoal'))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, cwd=ROOT)
    assert done.stdout.split() == ["shoal", "shoal.client"]


def _status(address, path):
    with closing(HTTPConnection(address, timeout=30)) as connection:
        connection.request("GET", path)
        return connection.getresponse().status


@pytest.mark.slow
def test_agent_and_client_import_only_what_they_use(tmp_path):
    shoal = [sys.executable, "-X", "importtime", "-m", "shoal"]
    environ = {name: value for name, value in os.environ.items() if not name.startswith("SHOAL_")}
    flags = ["--data-dir", str(tmp_path / "data"), "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]
    log = tmp_path / "log"
    with log.open("w") as output, subprocess.Popen([*shoal, "agent", *flags], stderr=output, env=environ) as agent:
        try:
            deadline = time.monotonic() + 60
            while not (found := re.search(r"http=http://(\S+) ", log.read_text())):
                assert agent.poll() is None, log.read_text()
                assert time.monotonic() < deadline
                time.sleep(0.02)
            address = found[1]
            members = subprocess.run(
                [*shoal, "members", "--http", address, *flags[:2]],
                capture_output=True,
                text=True,
                check=True,
                env=environ,
            )
            assert "click" in _loaded(members.stderr)
            assert not {"trio", "quart", "rich"} & _loaded(members.stderr)
            beyond_types = re.compile(r"shoal\.api\.(?!answers|event_types$|native$|native\.answers)")
            assert not [*filter(beyond_types.match, _loaded(members.stderr))]

            assert _status(address, "/v1/agent/health") == 200
            assert "shoal.api.consul" not in _loaded(log.read_text())
            paths = ("/v1/service/web", "/ui/", "/v1/unknown")
            assert [_status(address, path) for path in paths] == [200, 200, 404]
            assert "quart" in _loaded(log.read_text())
        finally:
            agent.kill()
