"""The main program of the fork server: import every command, then run the requested one in each child."""

import os
import socket
import sys
from importlib import import_module

if __name__ == "__main__":
    from shoal.cli.root import COMMANDS, run
    from shoal.up.fork_server import serve, show_command_line

    import_module("shoal.agent.http")
    import_module("shoal.agent.dns")
    import_module("shoal.api.consul.routes")
    import_module("shoal.api.app")
    for location, _ in COMMANDS.values():
        import_module(location.partition(":")[0])
    show_command_line([sys.executable, "-m", "shoal.cli.preload"])
    if request := serve(socket.socket(fileno=os.dup(0))):
        run(request.arguments)
