"""Scenarios in which processes crash, pause, restart or leave."""
