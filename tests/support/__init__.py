"""Helpers shared by tests of several layers. Start with `polling`, `http` and `programs`."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
"""The root of the checkout."""
