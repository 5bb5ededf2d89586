"""Helpers for tests of the kinship interface."""

import os
from importlib import import_module

PACKAGE = os.environ.get("KINSHIP_PACKAGE", "shoal.kinship")
kinship = import_module(PACKAGE)
Config, Cluster, Ring = kinship.Config, kinship.blocking.Cluster, import_module(f"{PACKAGE}.ring").Ring

KEY, NEW_KEY = b"k" * 32, b"n" * 32
SOON_S = 20.0


def local(name, **settings):
    """Return the configuration of a node on a free loopback port."""
    return Config.local(**{"name": name, "bind": "127.0.0.1:0", "keys": [KEY], **settings})
