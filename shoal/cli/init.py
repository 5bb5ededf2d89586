"""The `init` command, which writes the keys and the configuration of a new cluster's first node."""

import json
import os
import tomllib
from contextlib import ExitStack, suppress
from pathlib import Path

import click

from shoal.cli.output import print_text
from shoal.cli.parameter import PathParam
from shoal.cli.root import Failure
from shoal.node.process.shell import quote_path
from shoal.protocol.escape import escape

CLUSTER_KEY, OPERATOR_KEY, CONFIG = "cluster.key", "operator.key", "shoal.toml"
SERVICE_DIRECTORY = Path("/etc/shoal")
"""Where the systemd unit looks for its files."""
UNIT_DIRECTORIES = ("/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system")
SAMPLE_HEADER = "# Settings of this machine's node, read by shoal.service."
"""The start of the shoal.toml that the Debian package installs."""
SAMPLE_SIZE_MAX = 4096
"""The sample has about 500 bytes."""
SAMPLE_COPY = "shoal.toml.sample"

TEMPLATE = """\
# Settings of the cluster's first node. `shoal agent --help` describes all of them.
# A host that joins with a join token receives the keys and these settings, except for the TLS files.
key_file = {key_file}

# HTTP requests need a token, including Nomad's /v1/agent/join.
acl = true
join_requires_token = true

# The public half of operator.key, which must sign node revocations, key changes and cluster-wide API tokens.
revocation_operator_key = "{public_key}"
cluster_tokens = true

# Let Prometheus discover and scrape this node from another host.
http = "{wildcard}:4646"
offer_metrics = true

# Without TLS, tokens travel in cleartext. The certificate must list this host's IP address.
#http_tls_cert = {certificate}
#http_tls_key = {tls_key}
"""


@click.command(short_help="Create the keys and configuration of a new cluster.")
@click.argument("directory", metavar="DIR", type=PathParam())
def init(directory: Path) -> None:
    """Create the keys and configuration of a new, secured cluster. Run it once, on the first host.

    It writes cluster.key, operator.key and shoal.toml to DIR, which it creates if necessary. If one of them exists, it
    changes nothing. The exception is the Debian package's sample shoal.toml, which is renamed to shoal.toml.sample if
    it contains no settings. Other hosts need only a token from `shoal join-token create`.

    \b
    Examples:
      shoal init /etc/shoal && systemctl enable --now shoal
      shoal init prod && shoal agent --config prod/shoal.toml
    """
    from shoal.node.storage.error import describe_os_error

    directory = directory.absolute()
    if not str(directory).isprintable():
        raise Failure(f"{directory} contains characters that {CONFIG} cannot hold: choose another directory")
    try:
        has_sample = _is_sample(directory / CONFIG)
        _check_unused(directory, SAMPLE_COPY if has_sample else CONFIG)
        _write_files(directory, has_sample)
    except OSError as error:
        raise Failure(describe_os_error(error, directory, "written")) from None

    shown = escape(str(directory))
    print_text(f"wrote {CLUSTER_KEY}, {OPERATOR_KEY} and {CONFIG} to {shown}")
    if has_sample:
        print_text(f"the package's sample configuration is now {SAMPLE_COPY}")
    print_text(f"move {OPERATOR_KEY} off the cluster's hosts: no node needs it, and it can sign tokens for all of them")
    print_text(f"set http_tls_cert and http_tls_key in {CONFIG}, or tokens travel in cleartext")
    print_text(f"start this node with `{_start_command(directory)}`")
    print_text("then run `shoal join-token create` for each host that you add")


def _is_sample(path: Path) -> bool:
    """Return whether a file is the package's sample configuration, with every setting still commented out."""
    with suppress(OSError, ValueError):
        if path.is_file() and not path.is_symlink() and path.stat().st_size <= SAMPLE_SIZE_MAX:
            text = path.read_text(encoding="utf-8")
            return text.startswith(SAMPLE_HEADER) and not tomllib.loads(text)
    return False


def _check_unused(directory: Path, config_name: str) -> None:
    if os.path.lexists(directory) and not directory.is_dir():
        raise Failure(f"{directory} is not a directory")
    found = [name for name in (CLUSTER_KEY, OPERATOR_KEY, config_name) if os.path.lexists(directory / name)]
    if not found:
        return
    if found == [config_name]:
        old = quote_path(directory / config_name)
        advice = f"run `mv -i {old} {old}.old`, try again, and copy your settings to the new {CONFIG}"
    else:
        advice = "to add a host to that cluster, run `shoal join-token create`; for a new one, use another directory"
    raise Failure(f"{directory} already contains {', '.join(found)}, so nothing was written: {advice}")


def _write_files(directory: Path, has_sample: bool) -> None:
    """Write all three files, or leave everything as it was."""
    from shoal.node.storage.file import sync_path, write_new_file
    from shoal.node.storage.key_file import write_key_file, write_signing_key
    from shoal.node.transport.resolver import is_ipv6_only
    from shoal.protocol.license.signing_key import format_public_key

    def quoted(name: str) -> str:
        return json.dumps(str(directory / name), ensure_ascii=False)  # also a TOML string, if it is printable

    config = directory / CONFIG
    with ExitStack() as undo:
        for level in (*reversed(directory.parents), directory):
            if not level.exists():
                level.mkdir()
                undo.callback(level.rmdir)
                level.chmod(0o755)  # whatever the umask, the service's user has to read shoal.toml
        write_key_file(directory / CLUSTER_KEY)
        undo.callback((directory / CLUSTER_KEY).unlink)
        operator = write_signing_key(directory / OPERATOR_KEY)
        undo.callback((directory / OPERATOR_KEY).unlink)
        if has_sample:
            undo.callback(config.rename(directory / SAMPLE_COPY).rename, config)
        text = TEMPLATE.format(
            key_file=quoted(CLUSTER_KEY),
            public_key=format_public_key(operator.public_key),
            wildcard="[::]" if is_ipv6_only() else "0.0.0.0",
            certificate=quoted("tls.crt"),
            tls_key=quoted("tls.key"),
        )
        write_new_file(config, text, 0o644)
        undo.callback(config.unlink)
        config.chmod(0o644)
        sync_path(directory)
        undo.pop_all()


def _start_command(directory: Path) -> str:
    has_unit = any(Path(units, "shoal.service").exists() for units in UNIT_DIRECTORIES)
    if has_unit and directory.resolve() == SERVICE_DIRECTORY.resolve():
        return "systemctl enable --now shoal"
    return f"shoal agent --config {quote_path(directory / CONFIG)}"
