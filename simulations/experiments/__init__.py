"""Experiments on the production engine, most of them from papers. Each has a module and a separate command."""
