"""Files as editors save them: each is read like a clean one, or rejected with the advice to save it as UTF-8."""

import ssl

import pytest

from shoal.client.error import ClientError
from shoal.client.tls import trust
from shoal.client.token_file import read_token
from shoal.node.config.load import load_config
from shoal.node.storage.error import StoreError
from shoal.node.storage.key_file import read_key_file, write_key_file
from shoal.node.storage.pem_file import BadPem, read_certificates, read_private_key
from shoal.node.storage.secret_file import read_admin_token
from shoal.protocol.error import InvalidRequest
from tests.support.certificate import make_certificate

TOKEN = "a" * 64
SAVED = {
    "bom": lambda text: text.encode("utf-8-sig"),
    "comment": lambda text: f"# Zürich\n{text}".encode(),
    "notepad": lambda text: f"# Zürich\n{text}".replace("\n", "\r\n").encode("utf-8-sig"),
}
READERS = {
    "cert.pem": read_certificates,
    "key.pem": read_private_key,
    "token": lambda path: read_token(path, is_named=True),
    "admin.token": lambda path: read_admin_token(path.parent),
    "cluster.key": read_key_file,
    "shoal.toml": lambda path: load_config({"config": str(path)}, {"HOME": "/h"}),
    "web.json": lambda path: load_config({"config": str(path)}, {"HOME": "/h"}),
}


@pytest.fixture(scope="module")
def clean(tmp_path_factory):
    folder = tmp_path_factory.mktemp("clean")
    make_certificate(folder)
    write_key_file(folder / "cluster.key")
    texts = {"token": TOKEN, "admin.token": TOKEN, "shoal.toml": "acl = true", "web.json": "{}"}
    return texts | {path.name: path.read_text() for path in folder.iterdir()}


def _write(path, content):
    path.write_bytes(content)
    path.chmod(0o600)
    return path


@pytest.mark.parametrize("how", SAVED)
def test_pem_files_are_read_as_saved(how, clean, tmp_path):
    certificate, key = (_write(tmp_path / name, SAVED[how](clean[name])) for name in ("cert.pem", "key.pem"))
    assert trust(certificate, certificate, key).cert_store_stats()["x509"] == 1


def test_comment_does_not_make_a_key_encrypted(clean, tmp_path):
    key = _write(tmp_path / "key.pem", f"# NOT ENCRYPTED\n{clean['key.pem']}{clean['cert.pem']}".encode())
    assert trust(key, key).cert_store_stats()["x509"] == 1


def test_der_is_named(clean, tmp_path):
    with pytest.raises(BadPem, match="DER"):
        read_certificates(_write(tmp_path / "ca.crt", ssl.PEM_cert_to_DER_cert(clean["cert.pem"])))


@pytest.mark.parametrize("name", ["token", "admin.token"])
def test_token_files_are_read_as_saved(name, tmp_path):
    for content in (*(save(TOKEN + "\n") for save in SAVED.values()), f'"{TOKEN}"\n'.encode()):
        assert READERS[name](_write(tmp_path / name, content)) == TOKEN


@pytest.mark.parametrize("name", READERS)
def test_other_encodings_are_rejected(name, clean, tmp_path):
    for encoding in ("UTF-16", "UTF-32", "Latin-1"):
        with pytest.raises((BadPem, ClientError, StoreError, InvalidRequest), match="save it as UTF-8"):
            READERS[name](_write(tmp_path / name, f"# Zürich\n{clean[name]}".encode(encoding)))


@pytest.mark.parametrize("name", ["cluster.key", "shoal.toml"])
def test_invalid_byte_is_located(name, clean, tmp_path):
    with pytest.raises(InvalidRequest, match=r"UTF-8.*line 2"):
        READERS[name](_write(tmp_path / name, "\n".encode("utf-8-sig") + f"# é\n{clean[name]}".encode("latin-1")))
