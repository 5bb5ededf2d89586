"""What the HTTP API needs of a node: values, and protocols that the node satisfies."""
