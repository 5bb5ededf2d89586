"""Deprecated top-level names of Shoal's packages: `from node import Config`, `python -m simulations`.

In a checkout these are ordinary directories. In an installation, the finder in `site_hook/` provides them. Either way,
this module makes their submodules the same objects as Shoal's.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec, spec_from_loader
from types import ModuleType


class SharedSubmodules:
    """Imports `<package>.x` as the module `shoal.<package>.x` itself.

    Python would otherwise run the file a second time, and its exceptions and enums would not match the real ones.
    """

    def __init__(self, package: str) -> None:
        self._prefix = f"{package}."

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Claim the submodules that exist, except `__main__`, whose source `python -m` has to load."""
        if not name.startswith(self._prefix) or name.endswith(".__main__") or find_spec(f"shoal.{name}") is None:
            return None
        return spec_from_loader(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create a placeholder."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the placeholder with the real module."""
        sys.modules[module.__name__] = import_module(f"shoal.{module.__name__}")


def share_submodules(package: str) -> None:
    """Make the submodules of a package that was imported by its top-level name the same objects as Shoal's."""
    sys.meta_path.insert(0, SharedSubmodules(package))
