"""What released commits offered and wrote still works.

`record` writes down the public surface of a checkout, and `recordings` stores in `released/` what each release added to
it. `write_data`, `write_member`, `write_tls`, `write_catalog`, `write_records` and `write_endings` made the data
directories, backups and certificates that are stored there.
"""
