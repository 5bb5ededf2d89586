"""Changes of the cluster keys, which drive an engine: `updater` applies one, and `rotation` sequences three."""
