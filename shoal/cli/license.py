"""Commands for licenses: license issue, show, verify, apply."""

import re
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import click
import msgspec

from shoal.api.native.answers import LicenseAnswer
from shoal.cli.lazy_group import CommandGroup
from shoal.cli.output import json_option, print_json, print_pairs, print_text
from shoal.cli.parameter import NEVER, PathParam, read_lifetime_ms
from shoal.cli.session import Session, agent_command
from shoal.client.typed import convert
from shoal.node.clock import unix_ms
from shoal.node.process.shell import quote_path
from shoal.node.storage.file import write_new_file
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape
from shoal.protocol.license.utc_time import format_utc, parse_utc
lazy from shoal.node.cluster.license_file import read_license_file
lazy from shoal.node.storage.key_file import read_signing_key, write_signing_key
lazy from shoal.protocol.license.license import License, issue_license
lazy from shoal.protocol.license.signing_key import format_public_key, parse_public_key

LICENSE_PATH = "/v1/cluster/license"
LICENSE_MODE = 0o644
"""A license is not secret."""
DATE = re.compile(r"\d{4}-\d{2}-\d{2}\Z")


@click.group(cls=CommandGroup)
def license() -> None:
    """Issue, inspect and renew licenses.

    A license is an optional signed file that limits a cluster's size and can have an expiry date. All members must use
    the same license. You do not need one to run Shoal.

    \b
    Issue a license, and start every node with it and the issuer's public key:
      shoal license issue acme.license --id acme --max-nodes 5 --expires 365d \\
        --new-issuer issuer.key
      shoal agent --license acme.license --license-issuer PUBLICKEY ...
    To renew it, issue a new version and apply that on every node:
      shoal license issue acme-2.license --id acme --max-nodes 9 --expires 365d \\
        --issuer issuer.key
      shoal license apply acme-2.license
    """


@license.command(short_help="Create and sign a license.")
@click.argument("file", type=PathParam())
@click.option("--id", "license_id", metavar="ID", required=True,
              help="License ID: 1 to 40 letters, digits, '.', '_' or '-'.")  # fmt: skip
@click.option("--max-nodes", metavar="N", type=int, required=True, help="Maximum cluster size, from 1 to 16384.")
@click.option("--expires", metavar="WHEN", default=NEVER, show_default=True,
              help="Expiry, as a duration (365d) or a UTC date (2027-01-01).")  # fmt: skip
@click.option("--issuer", metavar="KEYFILE", type=PathParam(), help="Sign with this existing issuer key.")
@click.option("--new-issuer", metavar="KEYFILE", type=PathParam(),
              help="Create an issuer key in KEYFILE, and sign with it.")  # fmt: skip
@json_option
def issue(
    file: Path,
    license_id: str,
    max_nodes: int,
    expires: str,
    issuer: Path | None,
    new_issuer: Path | None,
    as_json: bool,
) -> None:
    """Create a signed license in FILE.

    Keep the issuer key secret, because anyone who has it can issue licenses. The command prints the matching public
    key; nodes started with that key as --license-issuer reject licenses from other issuers.

    Existing files are never overwritten. This command does not need a running agent.

    \b
    Example:
      shoal license issue acme.license --id acme --max-nodes 5 --expires 365d \\
        --new-issuer issuer.key
    """
    made = _issue(file, license_id, max_nodes, expires, issuer, new_issuer)
    if as_json:
        print_json({"file": str(file)} | _as_json(made))
        return
    if new_issuer is not None:
        print_text(f"wrote {new_issuer}; this key signs licenses, so keep it secret and off the nodes")
    print_text(f"wrote {file}: license {made.license_id} for {_nodes(made.max_nodes)}, {made.describe_expiry()}")
    print_text(f"start each node with `--license {quote_path(file)} --license-issuer {_as_json(made)['issuer']}`")


@license.command(short_help="Show the agent's license, or a license file.")
@click.argument("file", type=PathParam(), required=False)
@agent_command
def show(session: Session, file: Path | None) -> None:
    """Show the agent's license, or the license in FILE.

    \b
    Examples:
      shoal license show
      shoal license show acme.license --json | jq .max_nodes
    """
    shown = _as_json(_read(file, ())) if file else _request(session, "GET")
    if session.as_json:
        print_json(shown)
    elif shown is None:
        print_text("open license: no seat limit and no expiry date")
    else:
        _print(shown)


@license.command(short_help="Verify the signature of a license file.")
@click.argument("file", type=PathParam())
@click.option("--issuer", "issuers", metavar="PUBLICKEY", multiple=True, help="Trust this issuer. Repeatable.")
@json_option
def verify(file: Path, issuers: tuple[str, ...], as_json: bool) -> None:
    """Verify the signature of the license in FILE.

    With --issuer, the license must also come from one of the given issuers. The exit code is 1 if verification fails.
    An expired license passes, but is reported as expired.

    \b
    Example:
      shoal license verify acme.license \\
        --issuer A6EHv/POEL4dcN0Y50vAmWfk1jCbpQ1fHdyGZBJVMbg=
    """
    try:
        trusted = tuple(parse_public_key(key) for key in issuers)
    except InvalidRequest as error:
        raise click.BadParameter(str(error), param_hint="--issuer") from None
    found = _read(file, trusted)
    shown = _as_json(found)
    if as_json:
        print_json(shown)
        return
    print_text(
        f"{file} has a valid signature: license {found.license_id} for {_nodes(found.max_nodes)}, {_expiry(found)}, "
        f"issued by {shown['issuer']}"
    )


@license.command(short_help="Renew a running agent's license.")
@click.argument("file", type=PathParam())
@agent_command
def apply(session: Session, file: Path) -> None:
    """Renew the agent's license with FILE, which must be a newer version with the same ID and issuer.

    The renewal survives restarts. Licenses are not gossiped, so run this against every node; until then, nodes can
    disagree about who may join.

    \b
    Example:
      shoal license apply acme-2.license
    """
    body = msgspec.Raw(_read(file, ()).text.encode())
    shown = convert(_request(session, "PUT", body), dict[str, Any], "license")
    if session.as_json:
        print_json(shown)
        return
    print_text(f"renewed license {escape(str(shown.get('license_id')))} on {session.client.url}")
    _print(shown)


def _issue(
    file: Path, license_id: str, max_nodes: int, expires: str, issuer: Path | None, new_issuer: Path | None
) -> License:
    """Sign and write a license. If that fails, no file is left behind, including a newly created issuer key."""
    if file.exists():
        raise InvalidRequest(f"{file} already exists and will not be overwritten")
    if file == new_issuer:
        raise InvalidRequest("the license and the signing key cannot be the same file")
    now_ms = unix_ms()
    expires_at_ms = _read_expiry(expires, now_ms)
    with ExitStack() as undo:
        if issuer is not None and new_issuer is None:
            key = read_signing_key(issuer)
        elif issuer is None and new_issuer is not None:
            key = write_signing_key(new_issuer)
            undo.callback(new_issuer.unlink)
        else:
            raise click.UsageError("pass either --issuer with an existing signing key, or --new-issuer to create one")
        made = issue_license(
            key, license_id=license_id, max_nodes=max_nodes, issued_at_ms=now_ms, expires_at_ms=expires_at_ms
        )
        write_new_file(file, made.text, LICENSE_MODE)
        undo.pop_all()
    return made


def _read_expiry(text: str, now_ms: int) -> int | None:
    """Parse a duration from now, a date (midnight UTC) or a timestamp, as Unix milliseconds. None means never."""
    if not re.match(r"\d{4}-", text):
        lifetime_ms = read_lifetime_ms(text)
        return None if lifetime_ms is None else now_ms + lifetime_ms
    try:
        return parse_utc(f"{text}T00:00:00Z" if DATE.match(text) else text)
    except ValueError as error:
        raise click.BadParameter(f"{error}, or {NEVER}", param_hint="--expires") from None


def _read(file: Path, trusted: tuple[bytes, ...]) -> License:
    return read_license_file(file, trusted)


def _as_json(license: License) -> dict[str, Any]:
    """Return a license in the format of the agent's response, without the fields that only an agent knows."""
    expires_at_ms = license.expires_at_ms
    return {
        "license_id": license.license_id,
        "identity": license.identity,
        "issuer": format_public_key(license.issuer),
        "max_nodes": license.max_nodes,
        "issued_at": format_utc(license.issued_at_ms),
        "expires_at": None if expires_at_ms is None else format_utc(expires_at_ms),
    }


def _expiry(license: License) -> str:
    if license.expires_at_ms is not None and license.expires_at_ms <= unix_ms():
        return f"expired {format_utc(license.expires_at_ms)}"
    return license.describe_expiry()


def _request(session: Session, method: str, body: object = None) -> dict[str, Any] | None:
    """Return the license in the agent's response, or None for the open license."""
    terms = session.client.request(method, LICENSE_PATH, body=body, answer=LicenseAnswer)["license"]
    return None if terms is None else dict(terms)


def _print(shown: dict[str, Any]) -> None:
    pairs = [
        ("License", str(shown.get("license_id"))),
        ("Identity", str(shown.get("identity"))),
        ("Issuer", str(shown.get("issuer"))),
        ("Max nodes", str(shown.get("max_nodes"))),
    ]
    if "seats_taken" in shown:
        pairs.append(("Seats taken", str(shown["seats_taken"])))
    pairs += [("Issued", str(shown.get("issued_at"))), ("Expires", str(shown.get("expires_at") or "never"))]
    print_pairs(pairs)
    warnings = shown.get("warnings")
    for warning in warnings if isinstance(warnings, list) else ():
        print_text(f"warning: {escape(str(warning))}")


def _nodes(count: int) -> str:
    return f"{count} node{'' if count == 1 else 's'}"
