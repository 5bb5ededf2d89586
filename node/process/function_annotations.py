"""Frees the annotations of functions as their modules are imported, which saves an agent 8 MiB.

Since Python 3.14, each annotated function has a second function and code object, which compute its annotations on
demand. Only type checkers read them here. The annotations of classes stay, because they define fields.

They are freed after each module, so that the next one reuses the memory. Freeing them all at the end would only leave
holes in the allocator's pools, which the process cannot give back.

Only the agent's own processes do this. They run no user's code, whereas an embedding program may read annotations.
"""

import sys
from collections.abc import Iterable
from importlib import machinery
from types import FunctionType, ModuleType
from typing import Any


class _Loader(machinery.SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        """Run a module, whose decorators can still read the annotations, and then free them."""
        super().exec_module(module)
        _free_annotations(vars(module).values(), module.__name__)


def _free_annotations(values: Iterable[Any], module: str) -> None:
    for value in values:
        kind = type(value)  # `isinstance` would resolve a proxy, such as Quart's `request`
        if kind is FunctionType:
            value.__annotate__ = None
        elif kind is property:
            _free_annotations((value.fget,), module)
        elif kind is classmethod or kind is staticmethod:
            _free_annotations((value.__func__,), module)
        elif issubclass(kind, type) and value.__module__ == module:
            # Classes within classes are left out, because one may refer to itself.
            _free_annotations(vars(value).values(), module="")


def free_annotations_on_import() -> None:
    """Free the annotations of the functions in every source file that this process imports from now on."""
    find_in_directory = machinery.FileFinder.path_hook(
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (_Loader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )
    sys.path_hooks.insert(0, find_in_directory)
    sys.path_importer_cache.clear()
