"""Integrations with web frameworks, which you install separately."""
