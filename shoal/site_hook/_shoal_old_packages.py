"""Lets `node`, `simulations` and `benchmarks` resolve to Shoal's packages when nothing else provides them.

Programs written for Shoal 0.1.0 import these names. Packages with such common names would overwrite or shadow others in
site-packages, so an import finder offers them instead, after every other finder has failed.

`old-packages.pth` imports this module whenever the interpreter starts. It therefore lives outside the `shoal` package,
and loads nothing until a program imports one of the three names.
"""

import sys

TYPE_CHECKING = False  # as in `typing`, which is too slow to import here
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec

OLD_NAMES = ("node", "simulations", "benchmarks")


class OldPackageFinder:
    """Finds `shoal.<name>` under its top-level name."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> "ModuleSpec | None":
        """Return the spec of the package, or None to let the import fail as usual."""
        if name not in OLD_NAMES:
            return None
        try:
            return self._find_in_later_finders(name) or _find_in_shoal(name)
        except Exception:  # a broken installation of Shoal must not change the error that another program gets
            return None

    def _find_in_later_finders(self, name: str) -> "ModuleSpec | None":
        """Give precedence to the finders of editable installs, which may have been appended after this one."""
        position = sys.meta_path.index(self)
        for finder in sys.meta_path[position + 1 :]:
            if hasattr(finder, "find_spec") and (spec := finder.find_spec(name, None)) is not None:
                return spec
        return None


def _find_in_shoal(name: str) -> "ModuleSpec | None":
    from importlib.util import find_spec, spec_from_file_location
    from pathlib import Path

    # Finding a subpackage imports its parent, so first rule out that `shoal` is missing or somebody else's module.
    parent = find_spec("shoal")
    if parent is None or not parent.submodule_search_locations:
        return None
    if not Path(parent.submodule_search_locations[0], "old_packages.py").is_file():
        return None
    own = find_spec(f"shoal.{name}")
    return None if own is None else spec_from_file_location(name, own.origin)


def install() -> None:
    """Append the finder, unless it is there already: Python can process a .pth file twice."""
    if not any(isinstance(finder, OldPackageFinder) for finder in sys.meta_path):
        sys.meta_path.append(OldPackageFinder())
