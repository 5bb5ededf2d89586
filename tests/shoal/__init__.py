"""Tests of the CLI, the agent, the client and the embedding libraries."""
