"""What released commits offered and wrote still works.

`record` writes down the public surface of a checkout, and `released/` holds its output for each release. `write_data`,
`write_member`, `write_tls` and `write_catalog` made the data directories, backups and certificates that are stored
there.
"""
