"""What the user still has to do once the files are written, and what to be aware of."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from stat import S_ISREG
from typing import Final

from shoal.monitoring import files
from shoal.monitoring.directory import Outcome
from shoal.monitoring.survey import Survey, Tls
from shoal.node.process.presence import find_status, is_missing
from shoal.node.process.shell import quote_path
from shoal.node.storage.error import describe_os_error
from shoal.node.storage.file import draft_of
from shoal.protocol.error import InvalidRequest

NAMES_MAX: Final = 8
"""Members that one message names."""
TOKEN_OPTIONS: Final = "--name prometheus --scope node:read,service:read --expires 90d"


def list_steps(survey: Survey, directory: Path, outcomes: Mapping[str, Outcome], connection: str) -> Iterator[str]:
    """Yield the remaining steps in order. `connection` holds the options with which a command reaches the agent."""
    edited = [name for name, outcome in outcomes.items() if outcome in (Outcome.KEPT, Outcome.CONFLICT)]
    for name in edited:
        if not is_missing(draft_of(directory / name)):
            yield f"Merge {name}.new into your {name}, and delete it."
    if survey.has_acl and not _is_provided(directory / files.TOKEN):
        yield _token_step(survey, directory, connection)
    if survey.tls:
        yield from _tls_steps(survey.tls, directory)
    if files.ALERTMANAGER not in edited:
        yield f"Fill in the receivers in {files.ALERTMANAGER}. Until then, alerts notify nobody."
    yield (
        f"Start or reload Alertmanager with {files.ALERTMANAGER}, and Prometheus with {files.PROMETHEUS}. "
        f"Keep the files together. Prometheus expects Alertmanager at {files.ALERTMANAGER_ADDRESS}."
    )
    yield f"Import {files.GRAFANA} into Grafana, if you use it."


def list_warnings(survey: Survey) -> Iterator[str]:
    """Yield what limits or endangers the monitoring of this cluster."""
    if survey.omitted:
        yield (
            f"Prometheus cannot discover {_join_names(survey.omitted)}: "
            "run each agent with --offer-metrics, an --http address that Prometheus can reach, and TLS if the cluster "
            "has a CA"
        )
    if all(agent.is_on_loopback for agent in survey.agents):
        yield "the agents listen on loopback, so Prometheus must run on their host"
    elif survey.sources:
        yield _pinned_warning(survey)
    exposed = [agent.name for agent in survey.agents if not agent.uses_tls and not agent.is_on_loopback]
    if survey.has_acl and exposed:
        yield f"Prometheus will send its token in cleartext to {_join_names(exposed)}: enable TLS there"


def _pinned_warning(survey: Survey) -> str:
    tried = _join_names([one.address for one in survey.lasting])
    reason = f"no agent responded at {tried}, so " if tried else ""
    return (
        f"{reason}discovery depends on the addresses of {_join_names([agent.name for agent in survey.sources])}, "
        "and ends once all of those hosts are replaced: use a DNS name as the seed, or pass --discovery-address"
    )


def _token_step(survey: Survey, directory: Path, connection: str) -> str:
    def command(options: str) -> str:
        words = filter(None, ("shoal token create", connection, options))
        return f"`(umask 077; {' '.join(words)} > {quote_path(directory / files.TOKEN)})`"

    cluster_command = command(f"--cluster --operator-key operator.key {TOKEN_OPTIONS}")
    if survey.has_operator_key:
        return f"As an admin, create Prometheus's token, and let Prometheus's user read it: {cluster_command}"
    if len(survey.agents) == 1:
        return f"As an admin of {survey.agents[0].name}, create Prometheus's token: {command(TOKEN_OPTIONS)}"
    return (
        "Prometheus needs a token that every agent accepts. Restart each with --revocation-operator-key and "
        f"--cluster-tokens, and then create it as an admin: {cluster_command}"
    )


def _tls_steps(tls: Tls, directory: Path) -> Iterator[str]:
    if not (tls.authorities or tls.trusts_system or _is_provided(directory / files.CA_CERTIFICATE)):
        yield (
            f"Save the certificate of the CA that signed the agents' certificates as {files.CA_CERTIFICATE}, "
            "or run this command again with --ca-file FILE."
        )
    if tls.needs_client_certificate and not _is_provided(directory / files.CLIENT_KEY):
        yield f"Save Prometheus's client certificate as {files.CLIENT_CERTIFICATE}, and its key as {files.CLIENT_KEY}."


def _is_provided(path: Path) -> bool:
    """A failed command whose output was redirected leaves an empty file."""
    try:
        status = find_status(path)
    except PermissionError:  # a link into a directory that only Prometheus may enter
        return True
    except OSError as error:
        raise InvalidRequest(describe_os_error(error, path, "read")) from None
    return status is not None and S_ISREG(status.st_mode) and status.st_size > 0


def _join_names(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return ", ".join(names[:NAMES_MAX]) + more
