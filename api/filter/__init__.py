"""Consul's filter language (go-bexpr), which the Consul and Nomad dialects share.

Start with `filter`, which compiles an `expression` against a `schema`. `grammar` parses the text, with the help of
`scanner` and `literal`. `shoal.node.runtime.regexp` implements the `matches` operator.
"""
