"""`shoal expect` says what it has set, what that replaces, and whether it looks like a mistake."""

import subprocess
from urllib.parse import quote, unquote

import pytest

PATH = "/v1/cluster/expectations"
COUNTS = {"tags": [], "instances": 1, "passing": 1, "warning": 0, "critical": 0}
SERVICES = {"index": 1, "services": [{"name": "Web", **COUNTS}], "datacenters": ["dc1", "dc2"], "problems": []}


def expectation(*datacenters, service="web", where="datacenters"):
    return {"service": service, "where": where, "datacenters": datacenters, "changed_at": "2027-01-01T00:00:00Z"}


def answer(agent, written, *earlier, services=SERVICES):
    agent.answer("GET /v1/cluster/services", services)
    agent.answer(f"GET {PATH}", {"expectations": earlier})
    agent.answer(f"PUT {PATH}/{written['service']}", written)


def test_output_names_the_datacenters_that_were_dropped(run, agent):
    answer(agent, expectation("dc2"), expectation("dc1", "dc2"))
    result = run("expect", "web")
    assert "web is expected in dc2, and no longer in dc1" in result.stdout
    assert not result.stderr


def test_options_exclude_each_other(run):
    assert "pass only one of" in run("expect", "web", "--never", "--anywhere").stderr


@pytest.mark.parametrize("options", [(), ("--anywhere",), ("--json",)])
def test_unknown_service_gets_a_warning(run, agent, options):
    is_anywhere = "--anywhere" in options
    answer(agent, expectation(service="list", where="anywhere") if is_anywhere else expectation("dc1", service="list"))
    result = run("expect", "list", *options)
    warning = " ".join(result.stderr.split())
    assert "no service named list is known" in warning
    assert "`shoal expect list --clear`" in warning
    assert result.exit_code == 0


def test_unknown_datacenter_gets_a_warning_that_restores_the_earlier_expectation(run, agent):
    answer(agent, expectation("dc1,dc2"), expectation("dc1", "dc2"))
    warning = " ".join(run("expect", "web", "--datacenter", "dc1,dc2").stderr.split())
    assert "no datacenter named dc1,dc2 is known" in warning
    assert "repeat --datacenter" in warning
    assert "`shoal expect web --datacenter dc1 --datacenter dc2`" in warning


def test_undo_repeats_no_earlier_mistake(run, agent):
    answer(agent, expectation("dc1", service="list"), expectation("dc1", service="list"))
    assert "`shoal expect list --clear`" in " ".join(run("expect", "list").stderr.split())


def test_undo_keeps_the_datacenters_that_exist(run, agent):
    """Clearing would also retire a loss there."""
    answer(agent, expectation("dc1", "dc22"))
    result = run("expect", "web", "--datacenter", "dc1", "--datacenter", "dc22")
    assert "`shoal expect web --datacenter dc1`" in " ".join(result.stderr.split())


def test_lost_service_is_known(run, agent):
    lost = {"name": "db", "datacenter": "dc1", "state": "down", "summary": "", "lost_at": "2027-01-01T00:00:00Z"}
    answer(agent, expectation("dc1", service="db"), services=SERVICES | {"problems": [lost]})
    assert not run("expect", "db").stderr


def test_service_that_is_never_expected_need_not_exist(run, agent):
    answer(agent, expectation(service="job", where="never"))
    assert not run("expect", "job", "--never").stderr


@pytest.mark.parametrize("name", ["-web", "a\\b", "a`b c", "a\u3000b", "it's $HOME"])
def test_undo_can_be_pasted(run, agent, name):
    path = f"{PATH}/{quote(name, safe='')}"
    answer(agent, expectation("dc1", service=name))
    agent.answer(f"PUT {path}", expectation("dc1", service=name))
    undo = run("expect", "--", name).stderr.partition("with `")[2].rpartition("`")[0]
    words = subprocess.check_output(["sh", "-c", f'shoal() {{ printf "%s\\n" "$@"; }}; {undo}'], encoding="utf-8")
    run(*words.splitlines())
    assert (agent.last().method, unquote(agent.last().path)) == ("DELETE", f"{PATH}/{name}")
