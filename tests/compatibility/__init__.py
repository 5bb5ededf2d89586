"""What released commits offered and wrote still works.

`record` writes down the public surface of a checkout, and `released/` has what each release added to it. The `write_*`
modules made the data directories, backups and certificates that are stored there. `tools.after_release` runs them all.
"""
