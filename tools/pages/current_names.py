"""A Griffe extension that keeps deprecated names out of the Python API reference."""

import re
from typing import Any

import griffe

RENAMED_PARAMETERS = {"timeout_s": "timeout", "wait_s": "timeout", "node": "member"}
DEPRECATED_ARGUMENT = re.compile(r"\n +\w+: .*deprecated name.*", re.IGNORECASE)


class CurrentNames(griffe.Extension):
    """Hides former parameter names, and each object whose docstring starts with "Deprecated"."""

    def on_instance(self, *, obj: griffe.Object, **_: Any) -> None:
        """Edit the docstring. The reference leaves out objects that have none."""
        if obj.docstring is None or obj.docstring.value.startswith("Deprecated"):
            obj.docstring = None
        else:
            obj.docstring.value = DEPRECATED_ARGUMENT.sub("", obj.docstring.value)

    def on_function_instance(self, *, func: griffe.Function, **_: Any) -> None:
        """Where a signature has both names of a parameter, show the current one in the position of the former."""
        parameters = func.parameters
        for old, new in RENAMED_PARAMETERS.items():
            if old in parameters and new in parameters:
                current = parameters[new]
                current.kind = parameters[old].kind
                if str(current.default) == "_OMITTED":
                    current.default = None  # one of the two names is required
                del parameters[new]
                parameters[old] = current
        if func.overloads and func.docstring is not None and "deprecated form" in func.docstring.value:
            func.parameters, func.returns = func.overloads[0].parameters, func.overloads[0].returns
