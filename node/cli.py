"""The entry point that the `shoal` scripts of earlier installations import. The commands are in `shoal.cli`."""

from shoal.cli import main

__all__ = ["main"]
