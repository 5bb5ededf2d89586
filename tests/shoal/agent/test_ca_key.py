"""What a reload makes of ca.key under systemd. The end-to-end tests cover a key that the agent can read."""

import os

from shoal.agent.ca_key import KeyChange, find_key_change
from shoal.node.config.config import Config
from shoal.node.tls.authority import Authority


def test_a_new_root_only_key_needs_a_restart(tmp_path, monkeypatch):
    key = tmp_path / "ca.key"
    key.touch()
    config = Config.lan(data_dir=tmp_path / "data")
    monkeypatch.setenv("CONFIGURATION_DIRECTORY", str(tmp_path))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / "credentials"))
    monkeypatch.setattr(os, "access", lambda path, mode: path == key and mode == os.F_OK)
    assert find_key_change(Authority("the CA"), config) == KeyChange(restart=("ca.key",))
