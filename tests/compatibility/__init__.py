"""The compatibility promise of docs/upgrade.md. `releases.toml` has the commit of each release.

Programs     `record` and `response_fields` wrote down the previous release's documented surface, in `released/`.
Clusters     The `test_mixed_*` modules and `test_upgrade_in_turn` run the previous release beside this tree.
Stored data  The `write_*` modules made data directories, backups and certificates with every release, in `released/`.

`tools.after_release` runs the recorders and the writers.
"""
