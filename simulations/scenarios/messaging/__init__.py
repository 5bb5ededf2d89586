"""Scenarios of user events, queries and direct messages."""
