"""Tests of Serf's RPC."""
