"""`from node import Config, open_node` works from a checkout and from an installation, and hides nobody's `node`."""

import shutil
import sys
import sysconfig
import venv

import pytest

from tests.support import ROOT
from tests.support.environment import install
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

PROGRAM = """
import sys
import trio
from node import Config, Node, open_node
from node.node import NodeEnded
import shoal

assert (Config, Node, open_node, NodeEnded) == (shoal.Config, shoal.Node, shoal.open_node, shoal.NodeEnded)

async def main():
    async with open_node(Config.lan(name="n1", bind="127.0.0.1:0", data_dir=sys.argv[1], second_look=False)) as me:
        print([(member.record.name, member.status.value) for member in me.members()])

trio.run(main)
"""
EDITABLE_FINDER = """
import sys
from importlib.machinery import PathFinder

class Finder:
    def find_spec(name, path=None, target=None):
        return PathFinder.find_spec(name, [{directory!r}]) if name == "node" else None

sys.meta_path.append(Finder)
"""


@pytest.fixture
def packages(tmp_path):
    """Lay out an environment as the wheel does, without building it; return its site-packages."""
    venv.create(tmp_path / "environment", symlinks=True)
    [packages] = tmp_path.glob("environment/lib/python*/site-packages")
    (packages / "shoal").symlink_to(ROOT / "shoal")
    for name in ("old-packages.pth", "_shoal_old_packages.py"):
        shutil.copy(ROOT / "shoal" / "site_hook" / name, packages)
    (packages / "needed.pth").write_text(sysconfig.get_path("purelib"))
    return packages


def python(folder, *arguments, cwd=None):
    """Run the interpreter of the environment in a folder, which has to succeed; return its output."""
    done = run(folder / "environment" / "bin" / "python", *arguments, cwd=cwd or folder)
    assert done.returncode == 0, done.stderr
    return done.stdout


def copy_source(folder):
    """Copy the checkout, so that a build leaves nothing in it."""
    ignored = shutil.ignore_patterns(".*", "build", "*.egg-info", "tests", "__pycache__")
    return shutil.copytree(ROOT, folder / "source", symlinks=True, ignore=ignored)


def check_installation(folder):
    """Run a program and a command line that were written for 0.1.0-build1."""
    assert python(folder, "-c", PROGRAM, folder / "data") == "[('n1', 'alive')]\n"
    assert python(folder, "-m", "node", "version").startswith("shoal ")


def test_old_program_runs_in_a_checkout(tmp_path):
    """Enums from the old top-level `protocol` are the real ones too, so they compare equal."""
    program = PROGRAM + "from protocol.status import Status\nassert Status is shoal.Status"
    done = run(sys.executable, "-c", program, tmp_path, cwd=ROOT)
    assert (done.returncode, done.stdout) == (0, "[('n1', 'alive')]\n"), done.stderr


def test_old_program_runs_in_an_installation(packages, tmp_path):
    """The simulator and the benchmarks keep their module names as well."""
    check_installation(tmp_path)
    for module in ("simulations", "benchmarks"):
        assert "Usage:" in python(tmp_path, "-m", module, "--help")


@pytest.mark.parametrize("file", ["node/__init__.py", "node/own.py", "node.py"])
@pytest.mark.parametrize("location", ["working directory", "site-packages", "later .pth", "appended", "editable"])
def test_users_own_node_comes_first(packages, tmp_path, location, file):
    """A package, a namespace package or a module called `node` is found wherever Python would find it without Shoal."""
    directory = {"working directory": tmp_path, "site-packages": packages}.get(location, tmp_path / "elsewhere")
    (directory / file).parent.mkdir(parents=True, exist_ok=True)
    (directory / file).write_text("OWN = True")
    if location == "later .pth":
        (packages / "zz.pth").write_text(str(directory))
    if location == "editable":
        (packages / "own_finder.py").write_text(EDITABLE_FINDER.format(directory=str(directory)))
        (packages / "zz.pth").write_text("import own_finder")
    append = f"import sys; sys.path.append({str(directory)!r})\n" * (location == "appended")
    module = "node.own" if file == "node/own.py" else "node"
    assert python(tmp_path, "-c", f"{append}import shoal, {module}; print({module}.OWN)") == "True\n"


def test_other_programs_import_nothing_of_shoal(packages, tmp_path):
    """The .pth file loads only its own module, at startup and when some other import fails."""
    code = "import sys\ntry: import missing\nexcept ImportError: print(*sys.modules)"
    with_hook = set(python(tmp_path, "-c", code).split())
    (packages / "old-packages.pth").unlink()
    assert with_hook == {"_shoal_old_packages", *python(tmp_path, "-c", code).split()}


@pytest.mark.parametrize("own", ["shoal.py", "shoal/__init__.py", None])
def test_hook_declines_if_shoal_is_shadowed_or_missing(packages, tmp_path, own):
    if own is None:
        (packages / "shoal").unlink()
    else:
        (tmp_path / own).parent.mkdir(exist_ok=True)
        (tmp_path / own).write_text("print('imported')")
    assert python(tmp_path, "-c", "from importlib.util import find_spec; print(find_spec('node'))") == "None\n"


@pytest.mark.long
def test_old_program_runs_with_the_wheel(tmp_path):
    """The built wheel installs the hook, and no package other than `shoal`."""
    install(copy_source(tmp_path), tmp_path)
    check_installation(tmp_path)


@pytest.mark.long
def test_old_program_runs_with_an_editable_install(packages, tmp_path):
    """`make setup` installs this way, and its environment is used from other directories."""
    (packages / "shoal").unlink()
    (packages / "old-packages.pth").unlink()
    (packages / "_shoal_old_packages.py").unlink()
    options = ("--no-deps", "--no-build-isolation", "--no-index", "--ignore-installed")
    python(tmp_path, "-m", "pip", "install", *options, "--editable", copy_source(tmp_path))
    check_installation(tmp_path)
