"""The API reference: /openapi.json, /docs and docs/http.md.

Each handler declares its scope, `parameters`, body type and response type with `operation`. `document` combines these
with the route table and the docstrings, `schema` turns the types into JSON Schema, and `routes` serves the result.
"""
