"""Have a checkout write the files of a cluster with a CA: `python -m tests.compatibility.write_tls CHECKOUT FILE`.

FILE is a .tar.xz with:

    etc/           what `shoal init --tls` wrote, including ca.pem and ca.key
    issuer-data/   the data directory of the killed signer, which ran with that configuration
    n1/            the data directory of a killed agent that had joined with a join token and received a certificate
    n1.backup      a backup, taken while that agent ran
    expected.json  the time of the kill, the path that `etc` had, and the certificate that each agent served

As with `write_member`, a test must set the agents' clocks back and bind `ADDRESSES`. The checkout must be 0.4.0 or
later.
"""

import json
import shutil
import socket
import ssl
import sys
import tarfile
import time
from pathlib import Path
from urllib.parse import urlsplit

from tests.compatibility.record import TIMEOUT_S, running, succeed, using, wait_until
from tests.compatibility.write_data import hide_boot_id
from tests.compatibility.write_member import ADDRESSES, command

NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, which `ssl` does not export."""


def served_certificate(url: str, ca_file: Path) -> str:
    """Return a listener's certificate, or an empty string unless the CA signed it for that address.

    Its dates are ignored, because it expires while the archive sits in the repository.
    """
    address = urlsplit(url)
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= NO_CHECK_TIME
    try:
        with (
            socket.create_connection((address.hostname, address.port), TIMEOUT_S) as connection,
            context.wrap_socket(connection, server_hostname=address.hostname) as tls,
        ):
            return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))
    except ssl.SSLCertVerificationError:
        return ""


def run_cluster(etc: Path) -> dict[str, str]:
    """Run a signer and a host that joins it, and kill both; return their certificates by name."""
    ca_file = etc / "ca.pem"
    with running("issuer", f"--bind {ADDRESSES['issuer']} --dns off --config {etc}/shoal.toml") as issuer:
        token = command(issuer, "join-token create")["token"]
        with running("n1", f"--bind {ADDRESSES['n1']} --dns off --join-token {token}") as agent:
            wait_until("n1 has a certificate", lambda: served_certificate(agent.listening["http"], ca_file))
            time.sleep(6)  # members are written behind
            succeed("backup n1.backup --data-dir n1")
            return {one.name: served_certificate(one.listening["http"], ca_file) for one in (issuer, agent)}


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        etc = Path("etc").resolve()
        succeed(f"init --tls {etc}")
        shutil.copy(etc / "cluster.key", "cluster.key")  # `running` passes this file to the first agent
        expected = {"certificates": run_cluster(etc), "etc": str(etc), "killed_at": time.time()}
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            archive.add("issuer", "issuer-data")
            for name in ("etc", "n1", "n1.backup", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
