"""The departures that a release's ledgers owe reach every kind of handler. See `write_ledgers`."""

import pytest

from shoal.benchmarks.release import releases_since
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import set_clock_back, silent_peers, unpack, without_new_fields
from tests.compatibility.write_ledgers import OUTPUTS, format_handlers
from tests.compatibility.write_member import ADDRESSES
from tests.support.effort import long_except_last
from tests.support.polling import wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = pytest.mark.end_to_end


@pytest.mark.parametrize("script_name", ["balancer", "renamed"])
@pytest.mark.parametrize("release", long_except_last(2, releases_since("0.13.0")))
def test_owed_departures_are_reported(tmp_path, release, script_name):
    """A renamed handler takes over its former list, which it finds by the stored hash of its command."""
    config = tmp_path / "handlers.toml"
    flags = ("--profile", "local", "--region", "north", "--datacenter", "attic", "--config", str(config))
    agent = AgentProcess("n1", tmp_path, flags, bind=ADDRESSES["n1"], environ={"OUTPUT_DIR": str(tmp_path)})
    expected = unpack(f"{release}-ledgers", "data directory", agent, tmp_path)
    outputs = [tmp_path / name for name in OUTPUTS]
    for output in outputs:
        output.touch()

    with silent_peers(), receiving_webhooks() as (address, received):
        config.write_text(format_handlers(address, script_name))
        set_clock_back(agent, expected["killed_at"])
        try:
            agent.start()
            wait_until("the scripts have run", lambda: all(output.read_text() for output in outputs))
            wait_until("the webhooks are delivered", lambda: received["/json"] and received["/slack"])
        finally:
            agent.kill()

    tags = "role=web,team=équipe,dc=attic,region=north"
    for output in outputs:
        assert output.read_text().split() == ["member-leave", "n2", "127.0.0.1", "web", tags]
    [[_, event]] = received["/json"]
    [member] = event["data"]["members"]
    assert event["type"] == "member-leave"
    assert without_new_fields(member, expected["member"]) == expected["member"] | {"status": "left"}
    [[_, message]] = received["/slack"]
    assert "n2" in message["text"]
