"""What released commits offered and wrote still works.

`record` writes down the public surface of a checkout, and `released/` holds its output for each release. `write_data`
made the data directory and the backup that are stored there.
"""
