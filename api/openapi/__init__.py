"""The API's documentation: at /openapi.json for programs, at /docs for people, and as docs/http.md.

A handler carries its `Operation`: the right, the parameters, the types of body and answer. The rest is read off the
routes themselves: path and methods from the router, sentences from docstrings, fields from the types.
"""
