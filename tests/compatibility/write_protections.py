"""Have a checkout store its protections: `python -m tests.compatibility.write_protections CHECKOUT FILE`.

FILE is a .tar.xz with:

    etc/           what `shoal init --tls` wrote
    n1/            the data directory of an agent that was given only the key file, and so must have TLS and the
                   operator key
    n1.backup      a backup of that directory
    signer-data/   the data directory of an agent with the CA's key. Its clock was `AHEAD_S` ahead in its last run, so
                   the certificate for the right time is only a spare in `https.pem`
    expected.json  the time of the last stop, the path that `etc` had, the operator key, and that spare certificate

A test must set the signer's clock back. The checkout must be 0.13.0 or later.
"""

import json
import shutil
import sys
import tarfile
import time
from pathlib import Path
from unittest.mock import patch

from tests.compatibility.record import load, running, succeed, using, wait_until
from tests.compatibility.write_data import hide_boot_id, stop
from tests.compatibility.write_tls import served_certificate

AHEAD_S = 365 * 86_400
"""Longer than a host's certificate lasts."""


def make_spare(etc: Path) -> str:
    """Run the signer with the right clock, and then with one that is ahead; return its first certificate."""
    flags = f"--dns off --config {etc}/shoal.toml"
    with running("signer", flags) as signer:
        certificate = served_certificate(signer.listening["http"], etc / "ca.pem")
        stop(signer)

    host = load("node.runtime.host").current_host()
    with patch.object(host, "wall_time", lambda: time.time() + AHEAD_S), running("signer", flags) as signer:
        wait_until("the certificate is a spare", lambda: "SPARE" in Path("signer/https.pem").read_text())
        stop(signer)
    return certificate


def main() -> None:
    """Write the archive."""
    checkout, file = (Path(argument).resolve() for argument in sys.argv[1:])
    with using(checkout):
        hide_boot_id()
        etc = Path("etc").resolve()
        succeed(f"init --tls {etc}")
        shutil.copy(etc / "cluster.key", "cluster.key")  # `running` passes this file to each agent
        with running("n1", "--acl") as agent:
            stop(agent)
        succeed("backup n1.backup --data-dir n1")
        expected = {
            "operator_key": load("node.storage.key_file").read_requirements(etc / "cluster.key").operator_key,
            "spare": make_spare(etc),
            "etc": str(etc),
            "killed_at": time.time(),
        }
        Path("expected.json").write_text(json.dumps(expected, indent=2))
        with tarfile.open(file, "w:xz") as archive:
            archive.add("signer", "signer-data")
            for name in ("etc", "n1", "n1.backup", "expected.json"):
                archive.add(name)


if __name__ == "__main__":
    main()
