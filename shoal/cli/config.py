"""Commands for the agent's configuration: config check, config show, config import, reload."""

import os
import shlex
import sys
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
lazy from tempfile import TemporaryDirectory

import click

from shoal.api.native.answers import ReloadAnswer
from shoal.cli.agent import BadSetting
from shoal.cli.lazy_group import CommandGroup
from shoal.cli.monitoring import monitoring
from shoal.cli.output import json_option, print_json, print_table, print_text
from shoal.cli.parameter import PathParam
from shoal.cli.session import Session, agent_command
from shoal.client.token_file import candidate_directories
from shoal.node.config.config import SETTINGS, Config
from shoal.node.config.display import definition_as_json, describe_definition, value_as_json
from shoal.node.config.flags import UnlistedSettingsCommand, config_flags
from shoal.node.config.inherited import SHARED, inherit_settings
from shoal.node.config.load import Loaded, Source, load
from shoal.node.config.schema import show_value
from shoal.node.process.presence import is_candidate, is_missing
from shoal.node.process.shell import escape_message
from shoal.node.storage.error import StoreError
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape
lazy from shoal.agent import dry_run
lazy from shoal.agent.missing_programs import find_missing_programs
lazy from shoal.node.acl_guard import add_operator_key, find_obligations, read_history
lazy from shoal.node.cluster.enrollment import read_join_token
lazy from shoal.node.cluster.seed_list import find_unusable_files
lazy from shoal.node.config.importer import import_files
lazy from shoal.node.config.translation import Translation
lazy from shoal.node.storage.data_files import read_inheritance_file
lazy from shoal.node.storage.database import DATABASE_NAME
lazy from shoal.node.storage.new_files import INHERITANCE_FILE_NAME, KEY_FILE_NAME
lazy from shoal.node.storage.preview import preview_store


@click.group(cls=CommandGroup)
def config() -> None:
    """Validate, show or import the agent's configuration, or write the files for monitoring.

    `check` and `show` accept the agent's flags and read the same environment variables and files. No command here
    starts a node.

    \b
    Examples:
      shoal config check --config /etc/shoal/shoal.toml
      shoal config show --config-dir /etc/shoal/conf.d
      shoal config monitoring
    """


config.add_command(monitoring)


@config.command(cls=UnlistedSettingsCommand, short_help="Validate the configuration.")
@config_flags
def check(**flags: object) -> None:
    """Validate the configuration that `shoal agent` would use with the same flags.

    If it is invalid, this prints the error that the agent would report and exits with code 2. The check
    covers the files that the settings name, this machine's addresses and the data directory. It ignores ports that are
    in use, because the agent may be running, and a network that is not up yet. It warns about likely mistakes, such as
    a handler whose script is missing.

    \b
    Example:
      shoal config check --config-dir /etc/shoal/conf.d && shoal reload
    """
    defined = _load(flags, check_machine=True).config.definitions
    counts = f"services: {len(defined.services)}, checks: {len(defined.checks)}"
    print_text(f"the configuration is valid; its files define {counts}")


@config.command(cls=UnlistedSettingsCommand, short_help="Show each setting and its source.")
@json_option
@config_flags
def show(as_json: bool, **flags: object) -> None:
    """Show each setting's value and source, and the services and checks defined in files.

    The source is a flag, an environment variable, a file, the join token, the key file or the default. Secrets are
    masked.

    \b
    Examples:
      shoal config show --config /etc/shoal/shoal.toml
      shoal config show --json | jq .settings.bind
    """
    loaded = _load(flags)
    settings = [
        (one, value_as_json(one.kind, getattr(loaded.config, one.key)), loaded.sources[one.key]) for one in SETTINGS
    ]
    defined = loaded.config.definitions
    kinds = [("service", one) for one in defined.services] + [("check", one) for one in defined.checks]
    definitions = [(what, one, loaded.definition_files[f"{what} {one.id}"]) for what, one in kinds]
    if as_json:
        values = {one.key: {"value": value, "source": kind, "name": name} for one, value, (kind, name) in settings}
        listed = [{"file": str(file), what: definition_as_json(one)} for what, one, file in definitions]
        print_json({"settings": values, "definitions": listed})
        return
    rows = [(setting.key, show_value(setting.kind, value), " ".join(source)) for setting, value, source in settings]
    rows += [(f"{what} {one.id}", describe_definition(one), f"file {file}") for what, one, file in definitions]
    print_table(("Setting", "Value", "Source"), rows)


@config.command("import", short_help="Convert a Serf or Consul configuration to TOML.")
@click.argument("files", metavar="FILE...", type=PathParam(), nargs=-1, required=True)
def import_config(files: tuple[Path, ...]) -> None:
    """Print the TOML equivalent of a Serf agent's JSON, or of a Consul agent's JSON or HCL.

    Several files are merged in order, and a directory stands for its *.json and *.hcl files. Each setting that has no
    counterpart is named on standard error and in a comment. Keys and tokens are never copied; the comments say what
    replaces them.

    \b
    Examples:
      shoal config import /etc/serf/serf.json > shoal.toml
      shoal config import /etc/consul.d > shoal.toml
    """
    try:
        translation, warnings = import_files(files)
    except InvalidRequest as error:
        raise BadSetting(str(error)) from None
    if obstacle := _find_obstacle(translation):
        translation.notes.append(f"before the agent can start on this machine: {obstacle}")
    click.echo(translation.as_toml().encode(), nl=False)  # TOML is UTF-8 in every locale
    if not (sys.stdout.isatty() and sys.stderr.isatty()):  # a terminal already shows the notes as comments
        warnings += translation.notes
    for warning in warnings:
        print_text(f"shoal: warning: {escape_message(warning)}", err=True)


def _find_obstacle(translation: Translation) -> str:
    """Return why `config check` would reject imported settings, such as an address of another machine, if it would."""
    try:
        with suppress(OSError), TemporaryDirectory() as directory:  # the real one may need the agent's user
            imported = Config.from_values({**translation.settings, "data_dir": directory}, "the new file")
            imported = replace(imported, definitions=translation.definitions)
            dry_run.check_start(imported)
            dry_run.check_on_this_machine(imported)
    except (InvalidRequest, StoreError) as error:
        return str(error)
    return ""


def _find_data_dir(loaded: Loaded) -> Path:
    """Return the local agent's data directory, which may be the systemd unit's unless one is configured."""
    configured = loaded.config.data_dir
    for directory in candidate_directories(configured if "data_dir" in loaded.config.given else None):
        if any(is_candidate(directory / name) for name in (DATABASE_NAME, KEY_FILE_NAME)):
            return directory
        if (os.path.isdir(directory) or os.path.islink(directory)) and not os.access(directory, os.X_OK):  # noqa: PTH112, PTH114
            warning = f"cannot read {directory}, so any settings from a join token are missing: run this as root"
            print_text(f"shoal: warning: {escape_message(warning)}", err=True)
    return configured


def _may_read(path: Path) -> bool:
    """Return False for a file that is missing or another user's. Reading any other file reports what is wrong."""
    try:
        path.stat()
    except OSError:
        return is_candidate(path)
    return os.access(path, os.R_OK)


def _inherit(loaded: Loaded) -> Loaded:
    """Add the settings that the node received for its join token, or check the token if it has yet to use it."""
    directory = _find_data_dir(loaded)
    inheritance = None
    has_database = False
    if not directory.is_relative_to(loaded.config.data_dir):
        loaded = replace(loaded, config=replace(loaded.config, data_dir=directory))
    with suppress(StoreError):  # `check` reports what is wrong with the data directory
        if (store := preview_store(directory)) is not None:
            with store:
                # One statement, so that neither result is used if either read fails.
                inheritance, has_database = store.load_inheritance(), store.load_keyring() is not None
        elif is_missing(directory):
            read_join_token(loaded.config)
    if not has_database and _may_read(directory / INHERITANCE_FILE_NAME):
        _, inheritance = read_inheritance_file(directory) or (None, None)
    if inheritance is None:
        return loaded
    config = inherit_settings(loaded.config, inheritance.settings)
    changed = [key for key in SHARED if not config.has_value(key, getattr(loaded.config, key))]
    sources = {**loaded.sources, **dict.fromkeys(changed, Source("join token", inheritance.token_id))}
    return replace(loaded, config=config, sources=sources)


def _add_operator_key(loaded: Loaded) -> Loaded:
    """Add the operator key that the node takes from a key file, or has kept from one."""
    config = loaded.config
    if config.revocation_operator_key is not None:
        return loaded
    # `check` reports what is wrong with the data directory.
    with suppress(StoreError), preview_store(config.data_dir) or nullcontext() as store:
        history = read_history(store, config.data_dir if store is None else store.path.parent, config.key_file)
        config = add_operator_key(config, find_obligations(history, history.cluster_id))
    if config.revocation_operator_key is None:
        return loaded
    return replace(loaded, config=config, sources={**loaded.sources, "revocation_operator_key": Source("key file")})


def _load(flags: Mapping[str, Any], *, check_machine: bool = False) -> Loaded:
    """Load and validate the configuration. Raises BadSetting if the agent would not start with it."""
    try:
        loaded = _add_operator_key(_inherit(load(flags, os.environ)))
        dry_run.check_start(loaded.config)
        if check_machine:
            dry_run.check_on_this_machine(loaded.config)
    except (InvalidRequest, StoreError) as error:
        raise BadSetting(str(error)) from None
    warnings = list(loaded.config.definitions.warnings)
    if check_machine:
        warnings += find_missing_programs(loaded.config)
        warnings += find_unusable_files(loaded.config.join)
    for warning in warnings:
        print_text(f"shoal: warning: {escape_message(warning)}", err=True)
    return loaded


@click.command()
@agent_command
def reload(session: Session) -> None:
    """Reload the agent's configuration, like SIGHUP.

    If the new configuration has an error, none of it is applied. Otherwise the command prints each change, and lists
    any changed settings that need a restart, and any configured tags that `shoal tags` overrides.

    \b
    Example:
      shoal reload
    """
    response = session.client.request("POST", "/v1/cluster/reload", answer=ReloadAnswer)
    changes = response["changes"]
    restart = response["restart"]
    if session.as_json:
        print_json(response)
        return
    for change in changes or ([] if restart else ["nothing changed"]):
        print_text(escape(change))
    if restart:
        print_text(escape(f"restart the agent to apply: {', '.join(restart)}"))
    for key, value in response.get("overridden_tags", {}).items():
        command = f"shoal tags --reset {shlex.quote(key)}"
        print_text(escape(f"tags.{key}: the configured value {value!r} is overridden; `{command}` restores it"))
