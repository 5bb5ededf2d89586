"""Plans of changes to a node's services and checks: which edit each change is, without any effect."""

from dataclasses import replace

import pytest

from shoal.node.services.inventory import Inventory, LocalCheck
from shoal.node.storage.services import Edit
from shoal.protocol.catalog.check import maintenance_check
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import NoSuchService, Service
from tests.support.work import count_lines

WEB = Service("web1", "web")
TTL = CheckDefinition("up", "up", service_id="web1", ttl_s=10.0)
TCP = CheckDefinition("port", "port", service_id="web1", tcp="h:1", interval_s=5.0)


@pytest.fixture
def inventory() -> Inventory:
    """Return an inventory with a service, its two checks and its maintenance, registered with the token t."""
    inventory = Inventory()
    inventory.put_service(WEB)
    for definition in (TTL, TCP):
        inventory.put_check(LocalCheck(definition.begin(), definition, None))
    inventory.put_check(LocalCheck(maintenance_check("web1", "r"), None, None))
    inventory.put_token_ids({("services", "web1"): "t", ("checks", "up"): "t", ("checks", "port"): "t"})
    return inventory


def test_planning_does_not_grow_with_the_inventory(inventory: Inventory) -> None:
    def plan() -> None:
        inventory.plan_services([(WEB, [TTL])], replace_checks=True, token_id="t")
        inventory.plan_removal(WEB.id)

    before = count_lines(plan)
    for number in range(20):
        definition = replace(TTL, id=f"c{number}", service_id="other")
        inventory.put_check(LocalCheck(definition.begin(), definition))
    assert count_lines(plan) == before


def test_a_check_that_moves_is_not_removed_with_its_former_service(inventory: Inventory) -> None:
    moved = replace(TTL, service_id="other")
    inventory.put_check(LocalCheck(moved.begin(), moved))
    assert list(inventory.plan_removal(WEB.id).checks) == [TCP.id]


def test_equal_registration_is_an_empty_edit(inventory: Inventory) -> None:
    """A registration that repeats service, checks and token changes nothing; with another token it changes all."""
    assert not inventory.plan_services([(WEB, [TTL, TCP])], replace_checks=True, token_id="t")
    edit = inventory.plan_services([(WEB, [TTL, TCP])], replace_checks=True, token_id="other")
    assert (edit.services, edit.checks, edit.token_id) == ({"web1": WEB}, {"up": TTL, "port": TCP}, "other")


def test_checks_missing_in_a_registration_are_removed_on_demand(inventory: Inventory) -> None:
    """With `replace_checks` the service's other checks are removed, but not its maintenance."""
    assert not inventory.plan_services([(WEB, [TTL])], replace_checks=False, token_id="t")
    edit = inventory.plan_services([(WEB, [TTL])], replace_checks=True, token_id="t")
    assert edit == Edit(checks={"port": None}, token_id="t")


def test_removal_includes_checks_and_maintenance(inventory: Inventory) -> None:
    edit = inventory.plan_removal("web1")
    assert edit == Edit({"web1": None}, {"up": None, "port": None}, maintenance={"web1": None})
    assert not inventory.plan_removal("db")
    assert not inventory.plan_check_removal(["db"])


def test_plan_for_an_unknown_service_is_rejected(inventory: Inventory) -> None:
    with pytest.raises(NoSuchService):
        inventory.plan_check(CheckDefinition("c", "c", service_id="db", ttl_s=1.0), token_id="")
    with pytest.raises(NoSuchService):
        inventory.plan_maintenance("db", enabled=False, reason="", token_id="")
