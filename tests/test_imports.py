"""Import rules that import-linter cannot express."""

import ast
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("node", "protocol", "api", "simulations", "benchmarks")


@pytest.fixture(scope="module")
def modules():
    """Return the imports and calls in each source module, by the module's name."""
    return {
        ".".join(("shoal", *file.relative_to(ROOT).with_suffix("").parts)).removesuffix(".__init__"): [
            node
            for node in ast.walk(ast.parse(file.read_text()))
            if isinstance(node, ast.Import | ast.ImportFrom | ast.Call)
        ]
        for package in PACKAGES
        for file in (ROOT / package).rglob("*.py")
    }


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
    """Yield the modules that `nodes` import, including imports inside functions and for type checking."""
    for node in nodes:
        if isinstance(node, ast.ImportFrom) and node.module and not node.level:
            for name in node.names:
                submodule = f"{node.module}.{name.name}"
                yield submodule if submodule in modules else node.module
        elif isinstance(node, ast.Import):
            yield from (name.name for name in node.names)


def test_protocol_takes_randomness_as_an_argument(modules):
    """The protocol uses `Random` only as a type, so a seed determines a whole simulation."""
    pure = {name: nodes for name, nodes in modules.items() if name.startswith("shoal.protocol")}
    assert pure
    assert [(name, node.lineno) for name, nodes in pure.items() for node in nodes if _creates_randomness(node)] == []


def test_packages_are_imported_through_shoal(modules):
    """Importing both `shoal.node` and `node` would define every class twice."""
    imports = [(name, imported) for name, nodes in modules.items() for imported in _imported(nodes, modules)]
    assert [(name, imported) for name, imported in imports if imported.partition(".")[0] in PACKAGES] == []


def test_no_import_cycles(modules):
    """No module imports itself through others."""
    graph = {name: {*_imported(nodes, modules)} & modules.keys() - {name} for name, nodes in modules.items()}
    assert sorted(TopologicalSorter(graph).static_order()) == sorted(modules)
