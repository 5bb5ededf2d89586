"""Released agents accept, relay and refute an accusation that reports a silent host."""

import pytest

from shoal import Config, Status, open_node
from shoal.benchmarks.release import releases_since
from shoal.protocol.swim.effects import Send
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.statement import decode_statement, encode_accusation
from tests.support.polling import until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.mark.parametrize("released", releases_since("0.1.0-build2"), indirect=True)
async def test_released_agent_relays_and_refutes_a_report_of_silence(old, tmp_path, monkeypatch):
    def config(name):
        key_file = old.data_dir / "cluster.key"
        return Config.lan(name=name, data_dir=tmp_path / name, bind="127.0.0.1:0", key_file=key_file, join=[old.gossip])

    async with open_node(config("a")) as a, open_node(config("b")) as b:
        await until(lambda: len(a.members(Status.ALIVE)) == len(b.members(Status.ALIVE)) == 3, 30)
        context = a.engine.context
        ids = {member.name: member.id for member in a.members()}

        async def accuse(id):
            """Send an accusation to the released agent only, and wait for the refutation."""
            incarnation = context.membership.get(id).record.incarnation
            body = encode_accusation(ids["a"], id, incarnation, True)
            accusation = decode_statement(a.engine.local._sign(body) + body)
            a.driver.perform([Send(ids["old"], context.address(ids["old"]), Packet((), (Claim(accusation),)))])
            await until(lambda: context.membership.get(id).record.incarnation > incarnation, 30)
            return accusation

        received, answer = [], b.engine.updates._answer_claim

        def record(now, sender, claim):
            received.append(claim.statement)
            answer(now, sender, claim)

        monkeypatch.setattr(b.engine.updates, "_answer_claim", record)
        assert await accuse(ids["b"]) in received
        await accuse(ids["old"])
        assert not old.history("member-failed")
        assert old.drops("malformed") == old.drops("bad_signature") == 0
