"""The Trio shell around the protocol: sockets, files, configuration, command line.

Reading order: `config` (the settings), `storage` (what is on disk), `transport` (sockets, and the engine on Trio),
`cluster` (join, invite, revoke, keys, license), `services` (the catalog and its checks), `catalog_sync` (when
it may be read), `node` and `startup` (the whole), `agent` (the process with HTTP and signals), `cli` (the command
`shoal`).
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
