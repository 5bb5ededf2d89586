"""A node without HTTP runs without OpenSSL, and code that uses `ssl` gets it."""

import subprocess
import sys

START = "from shoal.node.process.lazy_ssl import load_ssl_lazily; load_ssl_lazily(); import sys, trio, hashlib\n"


def run(code: str) -> str:
    """Run code in a separate process, after the delay and with trio imported."""
    done = subprocess.run([sys.executable, "-c", START + code], capture_output=True, text=True, timeout=60, check=False)
    assert not done.stderr
    return done.stdout.strip()


def test_delay_keeps_openssl_out_of_a_node() -> None:
    """With an agent without HTTP imported, the OpenSSL modules of ssl and hashlib are not loaded."""
    code = "import shoal.agent.run, shoal.node.startup; print('_ssl' in sys.modules, '_hashlib' in sys.modules)"
    assert run(code) == "False False"


def test_delay_ends_at_the_first_use_of_ssl() -> None:
    """Both Trio's reference to `ssl` and a later import work as the real module."""
    code = (
        "import trio._ssl; held = trio._ssl._stdlib_ssl; context = held.create_default_context(); import ssl\n"
        "print(isinstance(context, ssl.SSLContext), held.SSLError is ssl.SSLError, '_ssl' in sys.modules)"
    )
    assert run(code) == "True True True"


def test_delay_leaves_every_hash_there() -> None:
    """All algorithms that every Python has are there without OpenSSL."""
    code = (
        "print(all(hashlib.new(name) for name in hashlib.algorithms_guaranteed), hashlib.blake2b(b'x').hexdigest()[:8])"
    )
    assert run(code).startswith("True ")
