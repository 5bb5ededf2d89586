"""Configuring handlers, and the commands that list and try them."""

import json

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.node.config.handlers import handler_specs, parse_spec
from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError


@pytest.mark.parametrize(
    ("text", "filter", "target"),
    [
        ("echo a,b", "*", "echo a,b"),
        ("=A=1 run", "*", "A=1 run"),
        ("user:a:b,query:=x", "user:a:b,query", "x"),
        ("tag:role:web=x", "*,tag:role:web", "x"),
        ("http://u:p@127.0.0.1:1/hook?key=secret", "*", "http://127.0.0.1:1/***"),
    ],
)
def test_spec_is_split_at_the_first_equals_sign(text, filter, target):
    spec = parse_spec(text)
    assert (spec.filter, spec.target) == (filter, target)


@pytest.mark.parametrize("text", ["A=1 run", "user, query=x", "user,=x", "member-join:a=x", "user=", "tag:a=x"])
def test_invalid_spec_is_rejected(text):
    with pytest.raises(ConfigError):
        load_config({"event_handlers": (text,)}, {})


@pytest.mark.parametrize(
    "table",
    ["", "scirpt='x'", "script='x'\nurl='http://h'", "script=1", "script='x'\nevents=[]", "script='x'\nevents=[1]",
     "script='x'\ntimeout=0", "script='x'\ntimeout=nan", "script='x'\nqueue_size=true", "script='x'\nname='../a'",
     "script='x'\nformat='json'", "url='ftp://h'", "url='http://h'\nevents=['query']",
     "script='x'\nname='a'\n[[handler]]\nscript='y'\nname='a'"],
)  # fmt: skip
def test_invalid_table_is_rejected(table, tmp_path):
    (tmp_path / "a.toml").write_text(f"[[handler]]\n{table}")
    with pytest.raises(ConfigError):
        handler_specs(load_config({"config": str(tmp_path / "a.toml")}, {}))


def test_names_are_unique_and_independent_of_order():
    def names(*texts):
        return [spec.name for spec in handler_specs(load_config({}, {"SHOAL_EVENT_HANDLERS": "\n".join(texts)}))]

    assert len(set(names("a", "a", "user,query=a"))) == 3
    assert names("a", "b") == names("b", "a")[::-1]


def test_commands_list_and_try_handlers(tmp_path):
    (tmp_path / "a.toml").write_text("[[handler]]\nname='a'\nevents=['user:deploy']\nscript='cat'")
    flags = ["--json", "--config", str(tmp_path / "a.toml"), "--event-handler", "member-failed=exit 3"]

    def run(*arguments):
        result = CliRunner().invoke(shoal, ["handlers", *arguments, *flags])
        return result.exit_code, json.loads(result.stdout)

    assert [one["events"] for one in run("list")[1]] == [["member-failed"], ["user:deploy"]]
    code, [result] = run("test", "user:deploy", "v1")
    assert (code, result["name"], result["output"]) == (0, "a", "v1\n")
    code, [result] = run("test", "member-failed")
    assert (code, result["ok"]) == (1, False)
    assert run("test", "user:other") == (1, [])


@pytest.mark.parametrize("command", ["config show", "config show --json", "handlers list", "handlers list --json"])
def test_commands_mask_a_webhooks_url(command):
    result = CliRunner().invoke(shoal, [*command.split(), "--event-handler", "user=http://127.0.0.1:1/hook/s3cret"])
    assert "127.0.0.1:1" in result.stdout
    assert "s3cret" not in result.stdout
