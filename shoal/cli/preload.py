"""The main program of the fork server: import every command, then run the requested one in each child."""

import atexit
import gc
import os
import socket
import sys
from contextlib import suppress
from importlib import import_module

_exit_code: object = None


def _skip_teardown() -> None:
    """Exit without freeing the imported modules, which would copy the pages that a child shares with the server."""
    if isinstance(_exit_code, int):
        with suppress(OSError, ValueError):  # the interpreter reports a failed flush
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(_exit_code)


if __name__ == "__main__":
    atexit.register(_skip_teardown)  # registered before the imports, so it runs after their exit handlers
    gc.disable()  # imports leave almost no garbage
    from shoal.node.process.function_annotations import free_annotations_on_import

    free_annotations_on_import()
    from shoal.agent.libraries import import_http_libraries
    from shoal.agent.loading import load_code
    from shoal.cli.root import COMMANDS, run
    from shoal.node.config.config import Config
    from shoal.up.fork_server import serve, show_command_line

    import_http_libraries()
    for location, _ in COMMANDS.values():
        import_module(location.partition(":")[0])
    # These are the listeners of `shoal up`. The directory is never opened, but the default one needs a home directory.
    load_code(Config.local(consul_http="127.0.0.1:0", dns="127.0.0.1:0", data_dir=os.devnull))
    show_command_line([sys.executable, "-m", "shoal.cli.preload"])
    gc.enable()
    if request := serve(socket.socket(fileno=os.dup(0))):
        try:
            run(request.arguments)
        except SystemExit as stop:
            _exit_code = stop.code
            raise
