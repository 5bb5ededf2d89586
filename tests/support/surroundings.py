"""Gives the tests the same surroundings on every computer, whatever the shell that started them has set.

A process inherits much that a result can depend on: a proxy, a time zone, a locale, a umask, the address of somebody's
Consul. `establish` replaces all of that once, and workers and agents inherit the result. A test that is about one of
these sets it for itself. For what cannot be set, such as IPv6, see `needs`.
"""

import locale
import os
import re
import resource
import signal
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from tests.support import ROOT

TEST_OPTIONS = (
    "SHOAL_CONSUL_IDLE_S", "SHOAL_CONSUL_SERVICES", "SHOAL_CONSUL_WAITERS", "SHOAL_CRASH_ROUNDS", "SHOAL_EXAMPLES",
    "SHOAL_NAT_DURATION_S", "SHOAL_PACKAGES", "SHOAL_PEER_ORDERS", "SHOAL_PYTHONS", "SHOAL_REPLAY_ROUNDS",
)  # fmt: skip
"""Variables that the tests read when they are imported."""
_OUTER_PREFIX = "TESTS_OUTER_"
KEPT_VARIABLES = re.compile(
    rf"""
    PATH | HOME | USER | LOGNAME | TMPDIR | (DY)?LD_LIBRARY_PATH | PYENV_ROOT  # where things are
    | PYTHON(PATH|HOME|PYCACHEPREFIX|DONTWRITEBYTECODE|UNBUFFERED)
    | CI | (PYTEST|COVERAGE|HYPOTHESIS)_.* | DOCS_PYTHON_API | KINSHIP_PACKAGE | {"|".join(TEST_OPTIONS)}
    | (PIP|CONDA|MAMBA)_.* | SSL_CERT_(FILE|DIR) | .*_CA_BUNDLE | DEBIAN_FRONTEND | {_OUTER_PREFIX}.*  # for downloads
    """,
    re.VERBOSE,
)
"""Every other variable is removed."""
FIXED_VARIABLES = {
    "TZ": "UTC",
    "TERM": "xterm-256color",
    "NO_PROXY": "proxy.invalid",  # without any proxy variable, Python on macOS uses the proxy of the system's settings
    "CHECKPOINT_DISABLE": "1",  # HashiCorp's programs check for updates otherwise
}
UTF_8_LOCALES = ("C.UTF-8", "en_US.UTF-8")
"""Older versions of macOS have only the second."""
UMASK = 0o022
OPEN_FILES_MIN = 4_096
"""A shell on macOS starts with 256."""

FETCHED_PROGRAMS = ROOT / ".clients" / "bin"
"""Where `make clients` puts Serf, Consul, Prometheus, Traefik and Nomad."""
PLAIN_PATH = re.compile(r"[\w./-]+", re.ASCII)
MEMORY = Path("/dev/shm")
MEMORY_FREE_MIN = 2 << 30
"""A run writes some hundred MiB."""


def establish() -> None:
    """Replace what this process has inherited."""
    _replace_variables()
    time.tzset()
    _use_utf_8()
    os.umask(UMASK)
    _allow_open_files()
    _restore_signals()
    _choose_temporary_directory()


def download_environ() -> dict[str, str]:
    """Return the environment for a program that fetches packages, which has the shell's proxy variables again."""
    saved = {name: value for name, value in os.environ.items() if name.startswith(_OUTER_PREFIX)}
    return os.environ | {name.removeprefix(_OUTER_PREFIX): value for name, value in saved.items()}


def _replace_variables() -> None:
    for name, value in list(os.environ.items()):
        if KEPT_VARIABLES.fullmatch(name):
            continue
        del os.environ[name]
        if name.lower().endswith("_proxy"):
            os.environ.setdefault(_OUTER_PREFIX + name, value)
    os.environ.update(FIXED_VARIABLES)
    os.environ["PATH"] = os.pathsep.join((str(FETCHED_PROGRAMS), os.environ.get("PATH", os.defpath)))


def _use_utf_8() -> None:
    for name in UTF_8_LOCALES:
        with suppress(locale.Error):
            locale.setlocale(locale.LC_CTYPE, name)
            os.environ["LANG"] = name
            return


def _allow_open_files() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES_MIN if hard == resource.RLIM_INFINITY else min(OPEN_FILES_MIN, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def _restore_signals() -> None:
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # Behind a shell's `&` the tests, and all that they start, ignore SIGINT, and would interrupt in vain.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        # Under nohup, child processes would ignore SIGHUP too. Unlike SIG_IGN, a handler is not inherited across exec.
        signal.signal(signal.SIGHUP, lambda *_: None)


def _choose_temporary_directory() -> None:
    """Keep the shell's TMPDIR unless it needs quotes: many tests put paths into command lines and expected messages.

    Otherwise prefer a memory disk, because the fsyncs of a real one are minutes of a run.
    """
    given = os.environ.get("TMPDIR")
    if given and PLAIN_PATH.fullmatch(os.path.realpath(given)):
        return
    os.environ["TMPDIR"] = tempfile.tempdir = str(MEMORY) if _has_memory_disk() else "/tmp"


def _has_memory_disk() -> bool:
    if not os.access(MEMORY, os.W_OK):
        return False
    memory = os.statvfs(MEMORY)
    return memory.f_bavail * memory.f_frsize > MEMORY_FREE_MIN and not memory.f_flag & os.ST_NOEXEC
