"""Resumes the garbage collector, which the `shoal` command pauses while it imports its modules.

Imports create objects that live as long as the process, so collecting in between costs time and frees almost nothing.
An embedded node never pauses it, because the collector belongs to the program.
"""

import gc

YOUNG_OBJECTS_MAX = 5_000
"""Net allocations between two collections. Above Python's default, so that loading a large catalog causes fewer."""


def resume_gc() -> None:
    """End a pause, if there is one, and exempt all existing objects from later collections, even those at exit."""
    if not gc.isenabled():
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS_MAX)
        gc.enable()
