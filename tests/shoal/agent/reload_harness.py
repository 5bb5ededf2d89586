"""Runs a node whose configuration can be reloaded."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from shoal.agent.reload import Reloader
from shoal.node.config.config import Config
from shoal.node.config.load import load_config
from shoal.node.node import Node
from shoal.node.process.systemd import Notifier
from shoal.node.startup import open_node


class Reloading:
    """A node with a file that it reads again."""

    def __init__(self, node: Node, config: Config, file: Path) -> None:
        self.node = node
        self.file = file
        self.reloader = Reloader(node, config, lambda: read(file), Notifier())

    async def write(self, text: str) -> tuple[str, ...]:
        """Change the file and reload it; return the changes."""
        self.file.write_text(text)
        return (await self.reloader.reload()).changes


def read(file: Path) -> Config:
    """Read the configuration of a node without HTTP."""
    flags = {"name": "n1", "bind": "127.0.0.1:0", "http": "off", "data_dir": str(file.parent / "d")}
    directories = tuple(map(str, file.parent.glob("conf.d")))
    return load_config({**flags, "config": str(file), "config_dir": directories}, {})


@asynccontextmanager
async def reloading(directory: Path, text: str) -> AsyncIterator[Reloading]:
    """Run a node with a file."""
    file = directory / "shoal.toml"
    file.write_text(text)
    config = read(file)
    async with open_node(config) as node:
        yield Reloading(node, config, file)
