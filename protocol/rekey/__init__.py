"""Changes of the cluster keys, which drive an engine.

`updater` applies one change, and `rotation` sequences three. `rounds` paces the requests to the other members.
"""
