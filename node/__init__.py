"""The Trio shell around the protocol: one running member, with its sockets, files and configuration.

Start with `node` (the public interface), `components` (the wiring) and `startup` (the resources). The components are
`config`, `storage`, `transport` (sockets and the engine's driver), `events` (the event bus), `cluster` (joining, tags,
revocations, keys, license), `services` (the catalog and health checks), `view` (what the node knows) and `messaging`
(user events, queries and direct messages). `process` and `runtime` support them. The programs that run a node are
`shoal.agent` and `shoal.embedding`.
"""

if __name__ == "node":  # imported by its deprecated top-level name
    import shoal
    from shoal.node.deprecation import warn_deprecated
    from shoal.old_packages import share_submodules

    __all__ = ["Config", "Node", "open_node"]
    share_submodules(__name__)

    def __getattr__(name: str) -> object:
        """Import on first use, so that `python -m node members` does not load a whole node."""
        if name not in __all__:
            raise AttributeError(f"module 'node' has no attribute {name!r}")
        warn_deprecated(f"node.{name}", f"shoal.{name}")
        globals()[name] = value = getattr(shoal, name)
        return value
