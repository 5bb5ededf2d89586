"""Commands for event handlers: handlers list, handlers test."""

import os
from collections.abc import Mapping
from typing import Any

import click
lazy import trio

from shoal.cli.agent import BadSetting
from shoal.cli.lazy_group import CommandGroup
from shoal.cli.output import format_payload, json_option, print_json, print_table, print_text
from shoal.cli.root import Failure
from shoal.node.config.config import Config
from shoal.node.config.flags import UnlistedSettingsCommand, config_flags
from shoal.node.config.load import load
from shoal.node.config.schema import Kind, show_value
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape
from shoal.protocol.ulid import format_ulid
lazy from shoal.agent.handlers.event import HandlerEvent, Origin, Trial
lazy from shoal.agent.handlers.sample import SAMPLE_ID, sample_event
lazy from shoal.agent.handlers.script import agent_environment, run_script
lazy from shoal.agent.handlers.webhook import try_webhook
lazy from shoal.api.facade.serf_events import serf_tags
lazy from shoal.node.config.handlers import HandlerSpec, handler_specs
lazy from shoal.node.config.selector import KINDS, parse_item


@click.group(cls=CommandGroup)
def handlers() -> None:
    """List or try the scripts and webhooks that the agent runs for events.

    Both commands accept the agent's flags and read the same environment variables and files. Neither needs a running
    agent.

    \b
    Examples:
      shoal handlers list --config /etc/shoal/shoal.toml
      shoal handlers test user:deploy v1.4.2 --event-handler 'user:deploy=cat'
    """


@handlers.command("list", cls=UnlistedSettingsCommand, short_help="List the configured handlers.")
@json_option
@config_flags
def list_handlers(as_json: bool, **flags: object) -> None:
    """List the handlers that `shoal agent` would run with the same flags.

    The path and credentials of a webhook's URL are masked.

    \b
    Example:
      shoal handlers list --config /etc/shoal/shoal.toml
    """
    _, specs = _load(flags)
    if as_json:
        print_json([_describe(spec) for spec in specs])
    elif not specs:
        print_text("no handlers are configured: pass the agent's --config, --config-dir or --event-handler")
    else:
        rows = [(one.name, one.filter, show_value(Kind.DURATION, one.timeout_s), one.target) for one in specs]
        print_table(("Name", "Events", "Timeout", "Runs"), rows)


@handlers.command(cls=UnlistedSettingsCommand, short_help="Run handlers once with a sample event.")
@click.argument("event")
@click.argument("payload", default="")
@click.option("--only", metavar="NAME", help="Run only the handler with this name.")
@click.option("--member", metavar="NAME", default="example", show_default=True,
              help="Name of the member that the event is about, or that sent it.")  # fmt: skip
@json_option
@config_flags
def test(event: str, payload: str, only: str | None, member: str, as_json: bool, **flags: object) -> None:
    """Run each handler that matches EVENT once, and print its result and output.

    EVENT is a kind with an optional name, such as member-failed, user:deploy or check-critical:web. PAYLOAD is for a
    user event or a query. The scripts really run, and the webhooks are really called, but the cluster sees nothing.
    The made-up member has the address 192.0.2.1 and the tags that the handler requires. The command exits with 1 if a
    handler fails, or if none matches.

    \b
    Examples:
      shoal handlers test member-failed --config /etc/shoal/shoal.toml
      shoal handlers test query:load --event-handler 'query:load=uptime' --json
    """
    kind, name = _read_event(event, payload)
    config, specs = _load(flags)
    names = [spec.name for spec in specs]
    if only is not None and only not in names:
        listed = ", ".join(names) or "none"
        raise Failure(f"no handler is named {only}; configured handlers: {listed}")

    results = []
    failed = []
    for spec in specs:
        required_tags = {key: value for key, value in spec.tags if value}
        sample = sample_event(kind, name, payload, member, required_tags)
        is_selected = only in (None, spec.name)
        if not is_selected or not spec.selector.count(kind, *sample.names):
            continue
        if spec.url and kind == "query":
            continue  # only scripts respond to queries
        trial = trio.run(_try, spec, sample, config)
        output = trial.output.decode(errors="replace")
        results.append({"name": spec.name, "ok": trial.ok, "result": trial.summary, "output": output})
        if not trial.ok:
            failed.append(spec.name)
        if not as_json:
            _print_trial(spec.name, trial)

    if as_json:
        print_json(results)
    if not results:
        raise Failure(f"no handler matches {event}: `shoal handlers list` shows their filters")
    if failed:
        raise Failure(f"failed: {', '.join(failed)}")


def _print_trial(name: str, trial: Trial) -> None:
    outcome = "ok" if trial.ok else "failed"
    print_text(escape(f"{name}: {outcome}, {trial.summary}"))
    for line in trial.output.splitlines():
        fields = line.split(b"\t")  # tabs are kept, while other control characters are escaped
        click.echo("  " + "\t".join(map(format_payload, fields)))


async def _try(spec: HandlerSpec, event: HandlerEvent, config: Config) -> Trial:
    origin = Origin(config.name, format_ulid(SAMPLE_ID), serf_tags(config))
    if spec.script:
        return await run_script(spec, event, origin, agent_environment(config))
    return await try_webhook(spec, event, origin)


def _read_event(text: str, payload: str) -> tuple[str, str]:
    try:
        item = parse_item(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="EVENT") from None
    if item.kind not in KINDS:
        raise click.BadParameter(f"choose one of {', '.join(filter(item.covers, KINDS))}", param_hint="EVENT")
    if payload and item.kind not in ("user", "query"):
        raise click.BadParameter("only a user event or a query has a payload", param_hint="PAYLOAD")
    return item.kind, item.name


def _load(flags: Mapping[str, Any]) -> tuple[Config, tuple[HandlerSpec, ...]]:
    try:
        config = load(flags, os.environ).config
        return config, handler_specs(config)
    except InvalidRequest as error:
        raise BadSetting(str(error)) from None


def _describe(spec: HandlerSpec) -> dict[str, object]:
    target = {"script": spec.target} if spec.script else {"url": spec.target, "format": spec.format}
    return {
        "name": spec.name,
        "events": list(map(str, spec.selector.items)),
        "tags": dict(spec.tags),
        **target,
        "timeout_s": spec.timeout_s,
        "queue_size": spec.queue_size,
    }
