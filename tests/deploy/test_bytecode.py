"""The bytecode of the package and the image lacks function annotations and docstrings, and runs like any other."""

import shutil
import sys
import traceback
from dataclasses import fields
from importlib.util import module_from_spec, spec_from_file_location

import dns.exception
import pytest
from fastapi import Depends, FastAPI

from tests.support import ROOT
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

SAMPLE = '''"""A module."""
from dataclasses import dataclass
from functools import singledispatch

@dataclass
class Point:
    """A class."""
    x: int

    async def move(self, a: int, /, b: int = 1, *c: int, d: int, **e: int) -> None:
        """A method."""

try:
    raise ImportError
except ImportError:
    def check(value: int) -> None:
        """A function."""
        assert value

@singledispatch
def kind(value: object) -> str:
    return "other"

@kind.register
def _(value: int) -> str:
    return "number"
'''


@pytest.fixture(scope="module")
def load(tmp_path_factory):
    """Compile a small site-packages, and return a function that loads one of its files."""
    root = tmp_path_factory.mktemp("root")
    packages = root / "lib" / "site-packages"
    for name in ("library", "shoal", "dns"):
        (packages / name).mkdir(parents=True)
        (packages / name / "sample.py").write_text(SAMPLE)
    shutil.copy(dns.exception.__file__, packages / "dns")
    shutil.copytree(ROOT / "shoal/kinship/contrib", packages / "shoal/kinship/contrib")
    done = run(sys.executable, ROOT / "deploy/bytecode.py", "--root", root, packages)
    assert done.returncode == 0, done.stderr

    def load(path):
        spec = spec_from_file_location("sample", packages / path)
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        return module

    return load


@pytest.mark.parametrize("package", ["library", "shoal"])
def test_functions_lose_their_annotations(load, package):
    sample = load(f"{package}/sample.py")
    assert sample.check.__annotate__ is None
    assert sample.Point.move.__annotate__ is None


def test_only_libraries_lose_their_docstrings(load):
    def docstrings(sample):
        return [one.__doc__ for one in (sample, sample.Point, sample.Point.move, sample.check)]

    assert docstrings(load("shoal/sample.py")) == ["A module.", "A class.", "A method.", "A function."]
    assert docstrings(load("library/sample.py")) == ["-"] * 4


def test_fields_and_dispatch_keep_their_types(load):
    sample = load("library/sample.py")
    assert [(field.name, field.type) for field in fields(sample.Point)] == [("x", int)]
    assert (sample.kind(1), sample.kind("1")) == ("number", "other")


def test_assertion_fails_on_its_own_line(load):
    with pytest.raises(AssertionError) as raised:
        load("library/sample.py").check(0)
    assert traceback.extract_tb(raised.tb)[-1].line == "assert value"


def test_dns_errors_keep_their_messages(load):
    """An exception of dnspython takes its default message from its docstring."""
    assert str(load("dns/exception.py").FormError()) == str(dns.exception.FormError())


def test_fastapi_integration_keeps_the_annotations_that_fastapi_reads(load):
    """FastAPI would take a parameter without a type, such as `request`, for a required query parameter."""
    integration = load("shoal/kinship/contrib/fastapi.py")
    app = FastAPI(dependencies=[Depends(integration.get_cluster), Depends(integration.get_ring())])
    app.include_router(integration.cluster_router())
    assert app.openapi()["paths"]["/cluster/members"]["get"].get("parameters") is None
