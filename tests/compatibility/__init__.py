"""What released commits offered and wrote still works.

`record` writes down the public surface of a checkout, and `released/` holds its output for each release. `write_data`
and `write_member` made the data directories and the backups that are stored there.
"""
