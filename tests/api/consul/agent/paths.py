"""Paths of Consul's service routes."""

REGISTER = "/v1/agent/service/register"

PATHS = [
    ("app%23127.0.0.1%233000", "app#127.0.0.1#3000"),
    ("a%2Fb", "a/b"),
    ("a/b", "a/b"),
    ("%2Fa%2F%2F", "/a//"),
    ("a%20b%3Fc%25", "a b?c%"),
    ("%C3%A9%0A", "\u00e9\n"),
    ("a%2520b", "a%20b"),
    ("x+y", "x+y"),
]
"""Pairs of an ID as encoded in a path, and its decoded form."""
