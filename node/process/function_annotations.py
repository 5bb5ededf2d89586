"""Frees the annotations of functions as their modules are imported, which saves an agent 8 MiB.

Since Python 3.14, each annotated function has a second function and code object, which compute its annotations on
demand. Only type checkers read them here. The annotations of classes stay, because they define fields.

They are freed after each module, so that the next one reuses the memory. Freeing them all at the end would only leave
holes in the allocator's pools, which the process cannot give back.

Only the agent's own processes do this. They run no user's code, whereas an embedding program may read annotations.
"""

import sys
from importlib import machinery
from types import FunctionType, ModuleType
from typing import Any


class _Loader(machinery.SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        """Run a module, whose decorators can still read the annotations, and then free them."""
        super().exec_module(module)
        if module.__name__.partition(".")[0] not in sys.stdlib_module_names:  # those have hardly any annotations
            _free_in_module(module)


def _free_in_module(module: ModuleType) -> None:
    value: Any
    for value in filter(callable, vars(module).values()):
        kind = type(value)  # `isinstance` would resolve a proxy, such as Quart's `request`
        if kind is FunctionType:
            value.__annotate__ = None
        elif issubclass(kind, type) and value.__module__ == module.__name__:
            _free_in_class(value)


def _free_in_class(cls: type) -> None:
    for value in vars(cls).values():
        kind = type(value)
        if kind is property:
            function = value.fget
        elif kind is classmethod or kind is staticmethod:
            function = value.__func__
        else:
            function = value
        if type(function) is FunctionType:
            function.__annotate__ = None


def free_annotations_on_import() -> None:
    """Free the annotations of the functions in every source file that this process imports from now on."""
    find_in_directory = machinery.FileFinder.path_hook(
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (_Loader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )
    sys.path_hooks.insert(0, find_in_directory)
    sys.path_importer_cache.clear()
