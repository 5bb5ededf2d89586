"""Which hosts load `cryptography`, and when."""

import subprocess
import sys

import pytest

from tests.support.chains import LEAF, certify, write_chain

pytestmark = pytest.mark.slow

OWN_CERTIFICATE = """
import sys
import shoal.agent.run
import shoal.api.facade.status.self_check
from shoal import Config
from shoal.agent.tls import certificate_periods, open_tls

config = Config.local(http_tls_cert=sys.argv[1], http_tls_key=sys.argv[2])
assert open_tls(config) and certificate_periods(config)
assert "cryptography" not in sys.modules
"""

WITHOUT_FURTHER_IMPORTS = """
import sys
import time
from shoal.node.tls.x509 import HostKey, Issuer, Subject, create_authority, read_authority

sys.meta_path.clear()
ca, ca_key = create_authority(["consul"], time.time())
key, subject = HostKey(), Subject("n1", "east", "127.0.0.1")
certificate = key.combine(Issuer(ca, ca_key).issue(key.public, subject, ["consul"], time.time()))
assert certificate.is_issued_by(read_authority(ca)) and certificate.is_for(subject)
assert not key.sign_itself().is_issued_by(read_authority(ca))
"""


def _run(*arguments):
    done = subprocess.run([sys.executable, "-c", *arguments], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr


def test_a_host_with_its_own_certificate_does_not_load_cryptography(tmp_path):
    _run(OWN_CERTIFICATE, *write_chain(tmp_path, certify(LEAF, "ca"), certify("ca", "root")))


def test_issuing_and_checking_import_nothing():
    """A renewal comes weeks after the start, when pip may have replaced or removed the library's files."""
    _run(WITHOUT_FURTHER_IMPORTS)
