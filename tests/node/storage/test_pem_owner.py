"""The owner of a key file can read and replace it."""

import os

import pytest

from shoal.node.tls.authority import load_issuer
from shoal.node.tls.x509 import create_authority


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_key_of_another_user_works_with_a_warning(tmp_path, caplog):
    certificate, key = create_authority(("consul",), 1_800_000_000.0)
    file = tmp_path / "ca.key"
    file.write_text(key)
    file.chmod(0o600)
    load_issuer(certificate, file)
    assert not caplog.messages
    os.chown(file, 12345, 12345)
    load_issuer(certificate, file)
    assert "chown" in caplog.text
