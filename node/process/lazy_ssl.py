"""Defers loading OpenSSL, which saves 4.7 MiB in a process that uses no TLS.

Trio imports `ssl` for its TLS streams, and `hashlib` prefers OpenSSL's hashes to Python's built-in ones. A node needs
neither, because it hashes with BLAKE2 and encrypts with libsodium. Code that uses `ssl`, such as HTTPS, gets the real
module on first use. This modifies `sys.modules`, so only the `shoal` command does it, never an embedded node.
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import Any


class _Delayed(ModuleType):
    """A placeholder for `ssl` that imports the real module on first attribute access."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):  # reads by the import machinery
            raise AttributeError(name)
        if sys.modules.get("ssl") is self:
            del sys.modules["ssl"]
        real = import_module("ssl")
        vars(self).update(vars(real))
        return getattr(real, name)


def load_ssl_lazily() -> None:
    """Delay the import of OpenSSL; call this before trio or hashlib is imported, as it has no effect afterwards."""
    if "ssl" in sys.modules or "hashlib" in sys.modules:
        return
    sys.modules["_hashlib"] = None  # type: ignore[assignment]  # None makes the import fail
    try:
        import_module("hashlib")
        import_module("hmac")  # also imports _hashlib, and Trio's DTLS module imports hmac
    finally:
        del sys.modules["_hashlib"]
    sys.modules["ssl"] = _Delayed("ssl")
