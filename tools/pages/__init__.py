"""Generators for the pages and pictures in docs/, and the hooks that build the site."""
