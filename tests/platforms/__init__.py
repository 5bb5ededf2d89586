"""Shoal on other systems, Python versions and library versions."""
