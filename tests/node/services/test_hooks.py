"""The callbacks of the service registry."""

import msgspec
import pytest

from shoal.node.config.config import Config
from shoal.node.services.hooks import DETACHED, RegistryHooks
from shoal.node.storage.store import Store
from tests.node.service_fixture import open_services, ttl


@pytest.mark.parametrize("name", RegistryHooks.__struct_fields__)
def test_no_hook_can_be_omitted(name):
    given = msgspec.structs.asdict(DETACHED)
    del given[name]

    with pytest.raises(TypeError, match=name):
        RegistryHooks(**given)


async def test_hook_that_is_assigned_later_takes_effect(tmp_path):
    with Store.open(tmp_path) as store:
        registry = await open_services(Config(data_dir=tmp_path), store)
        registry.permits = lambda edit, _service_ids: "ignored" not in edit.checks

        await registry.register_check(ttl("ignored"))
        await registry.register_check(ttl("kept"))

    assert list(registry.checks()) == ["kept"]
