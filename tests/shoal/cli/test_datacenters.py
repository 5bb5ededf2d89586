"""`shoal members` and `shoal services` in a cluster with several datacenters."""

import json

import pytest

from tests.shoal.cli.fake_agent import ID_1, ID_2, listing, member
from tests.shoal.cli.responses import instance, service, services_response

SERVICES = "GET /v1/cluster/services"
DB_1 = service("db", 0, 0, 1, "old") | {"datacenter": "dc1"}
DB_2 = service("db", 1) | {"datacenter": "dc2"}
DB = service("db", 1, 0, 1, "old") | {"by_datacenter": [DB_1, DB_2]}


@pytest.fixture(autouse=True)
def _two_datacenters(agent):
    head = {"index": 1, "datacenters": ["dc1", "dc2"]}
    instances = [instance(ID_1, "n1", "critical", datacenter="dc1"), instance(ID_2, "n2", "passing", datacenter="DC2")]
    members = listing(member(ID_1, "n1"), member(ID_2, "n2", datacenter="dc2", region="eu"))
    agent.answer("GET /v1/cluster/members", members)
    agent.answer(SERVICES, head | {"services": [DB], "problems": []})
    agent.answer(f"{SERVICES}/db", head | {"service": "db", "instances": instances})


def columns(result, count):
    return [" ".join(line.split()[:count]) for line in result.stdout.splitlines()]


@pytest.mark.parametrize("flags", ["--datacenter dc2", "--datacenter DC2", "--tag dc=dc2", "--tag region=eu"])
def test_members_are_filtered_by_location(run, flags):
    assert columns(run("members", *flags.split()), 2) == ["Name DC", "n2 dc2"]


def test_detailed_members_have_one_datacenter_column(run):
    assert run("members", "--detailed").stdout.split().count("DC") == 1


@pytest.mark.parametrize(
    ("flags", "rows"),
    [
        ("", ["db dc1 1 0 0 1", "db dc2 1 1 0 0"]),
        ("--datacenter DC1", ["db dc1 1 0 0 1"]),
        ("--tag old", ["db dc1 1 0 0 1"]),
        ("--passing", ["db dc2 1 1 0 0"]),
    ],
)
def test_a_service_has_a_row_for_each_datacenter(run, flags, rows):
    assert columns(run("services", *flags.split()), 6) == ["Service DC Instances Passing Warning Critical", *rows]


@pytest.mark.parametrize(
    ("flags", "items"), [("", [DB]), ("--datacenter dc1", [DB_1]), ("--datacenter dc1 --passing", [])]
)
def test_json_has_one_entry_for_each_service(run, flags, items):
    assert json.loads(run("services", "--json", *flags.split()).stdout) == items


def test_instances_show_their_datacenter(run):
    assert columns(run("services", "db"), 2) == ["Node DC", "n1 dc1", "n2 DC2"]
    assert columns(run("services", "db", "--datacenter", "dc2"), 2) == ["Node DC", "n2 DC2"]


@pytest.mark.parametrize("command", ["members", "services"])
def test_a_misspelled_datacenter_is_pointed_out(run, command):
    assert "dc1, dc2" in run(*command.split(), "--datacenter", "dc3").stderr


def test_the_only_datacenter_can_be_selected_but_is_not_shown(agent, run):
    agent.answer(SERVICES, services_response(service("db", 1)))
    assert columns(run("services", "--datacenter", "dc1"), 2) == ["Service Instances", "db 1"]
    assert run("services", "--datacenter", "dc2").stdout == ""


def test_a_datacenter_with_two_spellings_is_named_once(agent, run):
    spellings = ((ID_1, "n1", "east"), (ID_2, "n2", "East"))
    agent.answer("GET /v1/cluster/members", listing(*(member(id, name, datacenter=dc) for id, name, dc in spellings)))
    instances = [instance(id, name, "passing", datacenter=dc) for id, name, dc in spellings]
    agent.answer(f"{SERVICES}/db", {"index": 1, "service": "db", "instances": instances})
    assert json.loads(run("wait", "--service", "db", "--json").stdout)["datacenters"] == ["East"]
    for command in ("members", "wait --service db --timeout 0"):
        assert run(*command.split(), "--datacenter", "west").stderr.lower().count("east") == 1
