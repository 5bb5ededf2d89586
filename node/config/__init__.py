"""A node's configuration.

Reading order: `config` (declares every setting), `schema`, `load` (precedence of sources), `parse` and `text` (single
values), `flags`, `files` and `toml`. Services and checks in files: `definitions`, `definition_rules`, `hcl`,
`duplicate_keys`. For output: `display`. For `shoal config import`: `importer`, `translation`, `serf`
and the package `consul`. The settings that come with a join token: `inherited`. Secrets in the wrong place:
`secret_text`.
"""
