"""The `shoal` command.

Reading order: `root` (the command table), `session` (the options and client of every command that talks to an agent),
`output` (tables, text and JSON), then one module for each group of commands. A command's module is imported only when
it runs, so `shoal agent` loads no HTTP client and `shoal version` loads no table library.
"""

import gc
import sys
from typing import NoReturn


def main() -> NoReturn:
    """Run the command line and exit: 0 done, 1 failed, 2 usage, 130 interrupted."""
    try:
        if sys.argv[1:2] == ["agent"]:  # before the imports, which take most of the startup time
            from shoal.node.process.early_signals import catch_early_signals

            catch_early_signals()
        gc.disable()  # until `resume_gc`
        from shoal.cli.root import run
    except KeyboardInterrupt:  # the imports take long enough for a Ctrl-C
        sys.exit(130)
    run()
