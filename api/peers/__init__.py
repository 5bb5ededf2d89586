"""The Peers API, which adds members by address and removes them by ID. `peer` has the routes.

Every route needs a token in `Authorization: Bearer`. Errors are JSON: {"error": message, "code": CODE}.
"""
