"""Status and metrics describe a configured chain as a real client sees it."""

import ssl
from contextlib import suppress

import pytest

from shoal import Config
from shoal.agent.tls import ConfiguredTls
from tests.api.memory_node import MemoryNode
from tests.support.chains import DAY_S, LEAF, certify, write_chain

OWN = (LEAF, "ca", -10, 80)
CA = ("ca", "root")
ROOT = ("root", "root")
EXPIRED = (-1000, -2)

# The served certificates, the root that clients trust, the days left, and the severity of the finding.
PRIVATE = {
    "valid": ([OWN, CA], ROOT, 80, None),
    "expired intermediate": ([OWN, (*CA, *EXPIRED)], ROOT, -2, "critical"),
    "expiring intermediate": ([OWN, (*CA, -1000, 10)], ROOT, 10, "warning"),
    "early intermediate": ([OWN, (*CA, 3, 1000)], ROOT, -3, "critical"),
    "early leaf": ([(LEAF, "ca", 3, 90), CA], ROOT, -3, "critical"),
    "periods that never overlap": ([(LEAF, "ca", 3, 90), (*CA, *EXPIRED)], ROOT, -2, "critical"),
    "expired root": ([OWN, CA, (*ROOT, *EXPIRED)], (*ROOT, *EXPIRED), -2, "critical"),
    "any order": ([OWN, ROOT, ("upper", "root", *EXPIRED), ("ca", "upper")], ROOT, -2, "critical"),
    "expired stranger": ([OWN, ("other", "root", *EXPIRED), CA], ROOT, 80, None),
    "renewed intermediate": ([OWN, (*CA, *EXPIRED), CA], ROOT, 80, None),
    "successor that is not valid yet": ([OWN, (*CA, 3, 1000), (*CA, -1000, 5)], ROOT, 80, None),
    "gap before the successor": ([OWN, (*CA, 7, 1000), (*CA, -1000, 5)], ROOT, 5, "warning"),
    "namesake with another key": ([OWN, ("ca'", "root"), (*CA, *EXPIRED)], ROOT, -2, "critical"),
    "cross-signature beside the root": ([OWN, CA, ("root", "old", *EXPIRED), ROOT], ROOT, 80, None),
    "cross-signed intermediate": ([OWN, ("ca", "old", *EXPIRED), CA], ROOT, 80, None),
    "mutual cross-signatures": ([OWN, CA, ("root", "old"), ("old", "root", *EXPIRED), ROOT], ROOT, 80, None),
    "72 hours, fresh": ([(LEAF, "ca", -0.001, 3), CA], ROOT, 3, None),
    "72 hours, due for routine renewal": ([(LEAF, "ca", -2.1, 0.9), CA], ROOT, 0.9, None),
    "72 hours, overdue": ([(LEAF, "ca", -2.5, 0.5), CA], ROOT, 0.5, "warning"),
    "a year, 15 days left": ([(LEAF, "ca", -350, 15), CA], ROOT, 15, None),
    "a year, 13 days left": ([(LEAF, "ca", -352, 13), CA], ROOT, 13, "warning"),
    "fresh under an expiring intermediate": ([(LEAF, "ca", -0.001, 3), (*CA, -1000, 10)], ROOT, 3, "warning"),
    "fresh under a week's intermediate": ([(LEAF, "ca", -0.001, 0.5), (*CA, -1, 6)], ROOT, 0.5, None),
}
# This host trusts the root too.
KNOWN_ROOT = {
    "expired cross-signature": ([OWN, CA, ("root", "old", *EXPIRED)], ROOT, 80, None),
    "expiring cross-signature": ([OWN, CA, ("root", "old", -1000, 5)], ROOT, 80, None),
    "expired copy of a renewed root": ([OWN, CA, (*ROOT, *EXPIRED)], ROOT, 80, None),
    "expired root that is not served": ([OWN, CA], (*ROOT, *EXPIRED), -2, "critical"),
    "expired root with a cross-signature": ([OWN, CA, ("root", "old")], (*ROOT, *EXPIRED), -2, "critical"),
    "expired intermediate of a known root": ([OWN, (*CA, *EXPIRED)], ROOT, -2, "critical"),
}


def _is_accepted(server_context, root):
    client_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client_context.load_verify_locations(cadata=root)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(down, up, server_hostname="127.0.0.1")
    server = server_context.wrap_bio(up, down, server_side=True)
    try:
        for side in (client, server) * 3:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return bool(client.getpeercert())


def _config(folder, served, **settings):
    chain, key = write_chain(folder, *(certify(*one) for one in served))
    return Config.local(http_tls_cert=chain, http_tls_key=key, **settings)


def _metric(node, name):
    [metric] = (one for one in node.metrics() if one.name == f"shoal_certificate_{name}_seconds")
    return metric.samples[0].value


def _problems(node):
    return [one for one in node.status._check_self().problems if one.kind == "certificate-expiring"]


@pytest.mark.parametrize("case", PRIVATE | KNOWN_ROOT)
async def test_status_and_metrics_agree_with_a_client(tmp_path, monkeypatch, case):
    served, root, days_left, severity = (PRIVATE | KNOWN_ROOT)[case]
    trusted = certify(*root)
    (tmp_path / "system.pem").write_text(trusted if case in KNOWN_ROOT else certify("other", "other"))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    node = MemoryNode(1)
    tls = ConfiguredTls(node, _config(tmp_path, served), lambda _: None)

    assert _is_accepted(tls.slot.context, trusted) is (severity != "critical")
    assert ["critical" if one.is_critical else "warning" for one in _problems(node)] == [severity] * bool(severity)
    assert _metric(node, "expires") == pytest.approx(days_left * DAY_S, abs=600)
    assert (_metric(node, "expires") <= _metric(node, "notice")) is bool(severity)
    assert _metric(node, "notice") <= 14 * DAY_S


@pytest.mark.parametrize("setting", ["http_tls_ca", "http_tls_client_ca"])
async def test_a_reload_finds_the_root_in_a_configured_file(tmp_path, setting):
    served = [OWN, CA, ("root", "old", *EXPIRED)]
    node = MemoryNode(1)
    tls = ConfiguredTls(node, _config(tmp_path, served), lambda _: None)
    [problem] = _problems(node)  # without the root, this is indistinguishable from an expired intermediate
    assert "CN=root" in problem.text

    (tmp_path / "root.pem").write_text(certify(*ROOT))
    tls.prepare(_config(tmp_path, served, **{setting: tmp_path / "root.pem"}))()
    assert _problems(node) == []


async def test_a_tangle_of_cross_signatures_and_a_damaged_system_store(tmp_path, monkeypatch):
    (tmp_path / "system.pem").write_text("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    holders = ["ca", *"abcdefghijk"]
    tangle = [(holder, issuer) for holder in holders for issuer in holders if holder != issuer]
    node = MemoryNode(1)
    ConfiguredTls(node, _config(tmp_path, [OWN, *tangle]), lambda _: None)
    assert _metric(node, "expires") == pytest.approx(80 * DAY_S, abs=600)
