import os
import shutil

import pytest

from tests.deploy.containers.images import open_builder
from tests.deploy.containers.programs import fetch_programs
from tests.deploy.containers.sandbox import why_no_sandbox
from tests.deploy.source import copy_source


def require(*programs):
    if "SHOAL_PACKAGES" not in os.environ:
        pytest.skip("it takes minutes: `make test-packages` runs it")
    if os.geteuid() != 0:
        pytest.skip("building and running containers needs root")
    if missing := [program for program in programs if shutil.which(program) is None]:
        pytest.skip(f"not installed: {', '.join(missing)}")


@pytest.fixture(scope="session")
def builder():
    """A builder that has this tree's image, named `shoal`."""
    require("buildah", "debootstrap")
    with open_builder() as builder:
        builder.build(copy_source(builder.directory / "current"), "shoal")
        yield builder


@pytest.fixture(scope="session")
def runtimes():
    """Fetch Kubernetes and Docker, or skip the test if they cannot run here."""
    require("apt-get", "micromamba", "unshare", "nsenter", "pgrep", "ip", "iptables", "curl", "tcpdump", "openssl")
    if reason := why_no_sandbox():
        pytest.skip(reason)
    fetch_programs()
