"""The `shoal` command.

Reading order: `root` (the command table), `session` (the options and client of every command that talks to an agent),
`output` (tables, text and JSON), then one module for each group of commands. A command's module is imported only when
it runs, so `shoal agent` loads no HTTP client and `shoal version` loads no table library.
"""

import gc
import sys
from typing import NoReturn

lazy from shoal.cli.root import run
lazy from shoal.node.process.early_signals import catch_early_signals
lazy from shoal.node.process.function_annotations import free_annotations_on_import


def main() -> NoReturn:
    """Run the command line and exit: 0 done, 1 failed, 2 usage, 130 interrupted."""
    is_agent = sys.argv[1:2] == ["agent"]
    try:
        if is_agent:  # before `run` is imported, which takes most of the startup time
            catch_early_signals()
            free_annotations_on_import()
        gc.disable()  # until `resume_gc`
        run()
    except KeyboardInterrupt:  # the imports take long enough for a Ctrl-C
        sys.exit(130)
    finally:
        # The interpreter's last collection would free a large catalog object by object, while a restart waits for the
        # exit. The agent has closed its files by now, and exit handlers and the flush of the output still run.
        if is_agent:
            gc.freeze()
