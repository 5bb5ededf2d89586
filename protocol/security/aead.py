"""XChaCha20-Poly1305, the cipher for all datagrams and streams."""

from nacl import bindings
from nacl.exceptions import CryptoError

KEY_SIZE = 32
NONCE_SIZE = 24
TAG_SIZE = 16


def seal(text: bytes, data: bytes, nonce: bytes, key: bytes) -> bytes:
    """Return the ciphertext and tag. `data` is associated data: authenticated, but not sent."""
    _check_sizes(nonce, key)
    return bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(text, data, nonce, key)


def open_sealed(sealed: bytes, data: bytes, nonce: bytes, key: bytes) -> bytes | None:
    """Return the plaintext, or None if authentication fails."""
    _check_sizes(nonce, key)
    if len(sealed) < TAG_SIZE:
        return None
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(sealed, data, nonce, key)
    except CryptoError:
        return None


def _check_sizes(nonce: bytes, key: bytes) -> None:
    """PyNaCl reports a wrong size as a `CryptoError`, which would be mistaken for a failed authentication."""
    if len(nonce) != NONCE_SIZE or len(key) != KEY_SIZE:
        raise ValueError(f"the nonce and key have {len(nonce)} and {len(key)} bytes, not {NONCE_SIZE} and {KEY_SIZE}")
