"""Builds container images without a daemon or a registry. Debian with conda-forge's Python stands in for the base."""

import json
import os
import shutil
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.deploy.packages import BUILD_TIMEOUT_S, CACHE
from tests.support import ROOT
from tests.support.programs import run
from tests.support.surroundings import download_environ

BASE = "localhost/python"
PYTHON = (ROOT / ".python-version").read_text().strip()
CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True, slots=True)
class Builder:
    """Buildah with a separate store of images."""

    directory: Path

    def command(self, *words):
        """Return a command line of buildah."""
        places = ("--root", f"{self.directory}/images", "--runroot", f"{self.directory}/run")
        return ["buildah", *places, "--storage-driver", "overlay", *words]

    def run(self, *words):
        """Run buildah, which must succeed; return what it printed."""
        environ = download_environ() | {"BUILDAH_ISOLATION": "chroot"}
        done = run(*self.command(*words), timeout_s=BUILD_TIMEOUT_S, env=environ)
        assert done.returncode == 0, f"{words[0]}: {done.stdout[-1500:]} {done.stderr[-1500:]}"
        return done.stdout.strip()

    def build(self, source, name):
        """Build the Dockerfile of a source tree."""
        dockerfile = f"{source}/deploy/Dockerfile"
        options = ("--build-arg", f"BASE={BASE}", "--pull-never", "--format", "docker")
        self.run("build", *options, "--ignorefile", f"{dockerfile}.dockerignore", "-f", dockerfile, "-t", name, source)

    def assemble(self, name, base, files, entrypoint=()):
        """Make an image from a base and some files, which map a path on this machine to one in the image."""
        container = self.run("from", "--pull-never", base)
        for source, target in files.items():
            self.run("add", "--quiet", container, source, target)
        self.run("config", "--env", f"PATH={SEARCH_PATH}", "--entrypoint", json.dumps(entrypoint), container)
        self.run("commit", "--quiet", "--rm", "--format", "docker", container, name)

    def save(self, name):
        """Return an archive of an image, which Docker and containerd load under the same name."""
        archive = self.directory / f"{name.replace('/', '-').replace(':', '-')}.tar"
        if not archive.exists():
            self.run("push", "--quiet", name, f"docker-archive:{archive}:{name}")
        return archive


@contextmanager
def open_builder():
    """Yield a builder that has the base image, and remove its store afterward."""
    # The images take a few GiB, and /tmp may be in memory.
    with tempfile.TemporaryDirectory(dir="/var/tmp", ignore_cleanup_errors=True) as directory:
        builder = Builder(Path(directory))
        try:
            # This machine may reach its packages through a proxy with a CA of its own.
            builder.assemble(BASE, "scratch", {_fetch_debian(builder.directory): "/", CERTIFICATES: CERTIFICATES})
            yield builder
        finally:
            run(*builder.command("rm", "--all"))
            run(*builder.command("rmi", "--all", "--force"))


def _fetch_debian(scratch):
    """Return an archive of a minimal Debian with Python, which is cached between runs."""
    archive = CACHE / f"debian-python{PYTHON}.tar"
    if archive.exists():
        return archive
    tree = scratch / "debian"
    options = ("--variant=minbase", "--include=ca-certificates")
    made = run(
        "unshare", "--mount", "debootstrap", *options, "stable", tree, env=download_environ(), timeout_s=BUILD_TIMEOUT_S
    )
    if made.returncode:
        pytest.skip(f"debootstrap could not fetch Debian: {made.stdout[-300:]}{made.stderr[-300:]}")
    _install_python(tree / "usr" / "local", scratch)
    CACHE.mkdir(parents=True, exist_ok=True)
    draft = archive.with_suffix(f".{os.getpid()}")
    run("tar", "--create", "--file", draft, "--exclude=./var/cache/apt", "--directory", tree, ".", check=True)
    shutil.rmtree(tree)
    return draft.replace(archive)


def _install_python(target, scratch):
    """Install Python where the Dockerfile's base has it, and have it trust the image's CAs."""
    staged = scratch / "python"
    create = ("micromamba", "create", "--quiet", "--yes", "--always-copy", "--override-channels", "-c", "conda-forge")
    places = ("--prefix", staged, "--relocate-prefix", "/usr/local")
    run(*create, *places, f"python={PYTHON}", env=download_environ(), timeout_s=BUILD_TIMEOUT_S, check=True)
    (staged / "ssl" / "cert.pem").unlink()
    (staged / "ssl" / "cert.pem").symlink_to(CERTIFICATES)
    shutil.copytree(staged, target, symlinks=True, dirs_exist_ok=True)
