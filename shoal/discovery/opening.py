"""Chooses the implementation of `Directory` for a source."""

from shoal.client.async_client import AsyncClient
from shoal.client.http import Client
from shoal.discovery.agent_directory import AgentDirectory
from shoal.discovery.directory import Directory, Source
lazy from shoal.discovery.node_directory import NodeDirectory  # a client does not need the embedding package


def open_directory(source: Source) -> Directory:
    """Return the directory of a client, a `Cluster` or a Trio node. Raise `TypeError` for anything else."""
    if isinstance(source, Client | AsyncClient):
        return AgentDirectory(source if isinstance(source, Client) else source.client)
    return NodeDirectory(source)
