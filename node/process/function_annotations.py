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


class _Loader(machinery.SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        """Run a module, whose decorators can still read the annotations, and then free them."""
        super().exec_module(module)
        values = list(vars(module).values())
        _free_annotations(values)
        for value in values:
            # `isinstance` would resolve a proxy, such as Quart's `request`.
            if issubclass(type(value), type) and value.__module__ == module.__name__:
                _free_annotations(vars(value).values())


def _free_annotations(values: Iterable[object]) -> None:
    for value in values:
        if type(value) is property:
            value = value.fget
        elif type(value) is classmethod or type(value) is staticmethod:
            value = value.__func__
        if type(value) is FunctionType:
            value.__annotate__ = None


def free_annotations_on_import() -> None:
    """Free the annotations of the functions in every source file that this process imports from now on."""
    find_in_directory = machinery.FileFinder.path_hook(
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (_Loader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )
    sys.path_hooks.insert(0, find_in_directory)
    sys.path_importer_cache.clear()
