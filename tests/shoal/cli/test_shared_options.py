"""Options that several commands share are described once, and work wherever they are left out."""

import re

import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.node.config.config import SETTINGS
from tools.pages import man_pages, reference

CONFIG_READERS = ["config check", "config show", "handlers list", "handlers test"]
VARIABLES = {setting.variable for setting in SETTINGS}


def _output(line: str) -> str:
    result = CliRunner().invoke(shoal, line.split())
    return " ".join(result.output.split())


def _described_settings(text: str) -> set[str]:
    return VARIABLES.intersection(re.findall(r"SHOAL_\w+", text))


def test_agent_describes_every_setting() -> None:
    assert _described_settings(_output("agent --help")) == VARIABLES


@pytest.mark.parametrize("command", CONFIG_READERS)
def test_help_points_to_the_agent_for_settings(command: str) -> None:
    text = _output(f"{command} --help")
    assert not _described_settings(text)
    assert "shoal agent --help" in text
    assert "--config FILE" in text
    assert "--config-dir DIR" in text
    assert "Options: --" in text  # positional arguments are not options


@pytest.mark.parametrize("command", CONFIG_READERS)
def test_unlisted_settings_are_completed_and_suggested(command: str) -> None:
    shell = ShellComplete(shoal, {}, "shoal", "_SHOAL_COMPLETE")
    completions = shell.get_completions(command.split(), "--log-l")
    assert "--log-level" in [item.value for item in completions]
    assert "--log-level" in _output(f"{command} --log-levle debug")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["shoal-config.1", "shoal-handlers.1"])
def test_man_page_points_to_the_agent_for_settings(name: str) -> None:
    page = man_pages.render()[name]
    assert "SHOAL_LOG_LEVEL" not in page
    assert r"shoal\-agent (1)" in page


@pytest.mark.slow
def test_reference_describes_the_connection_options_once() -> None:
    page = reference.render_commands()
    sections = dict(section.split("\n", 1) for section in page.split("\n## "))
    assert page.count("--client-key FILE") == 1
    assert "--client-key FILE" in sections["Connection options"]
    assert "(#connection-options)" in sections["shoal members"]
    assert "(settings.md)" in sections["shoal config check"]

    # This command connects to no agent, and gives --data-dir a meaning of its own.
    assert "--data-dir DIR" in sections["shoal restore"]
    assert "(#connection-options)" not in sections["shoal restore"]

    # Rendering must not change the commands themselves.
    assert "--client-key FILE" in _output("members --help")
