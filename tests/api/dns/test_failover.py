"""Which recursor answers when some of them fail, and how forwarding loops end. All times are on a mock clock."""

import socket

import dns.edns
import dns.message
import dns.rrset
import pytest
import trio
from dns.rcode import Rcode

from tests.api.dns.network import IDLE_S, Recursor, resolve, start_agent

pytestmark = pytest.mark.slow

both_transports = pytest.mark.parametrize("is_tcp", [False, True])


@pytest.fixture
async def start(nursery, mock_clock):
    """Starts some recursors, and an agent that uses them. pytest-trio uses `mock_clock` only if the test names it."""
    mock_clock.autojump_threshold = IDLE_S

    async def start(count):
        assert trio.lowlevel.current_clock() is mock_clock
        recursors = [Recursor(nursery, number + 1) for number in range(count)]
        return await start_agent(nursery, recursors), *recursors

    return start


@both_transports
@pytest.mark.parametrize("count", [2, 4, 8])
async def test_first_lookup_after_recursors_fall_silent_needs_no_retry(start, mock_clock, count, is_tcp):
    agent, *silent, last = await start(count)
    assert await resolve(agent, is_tcp=is_tcp) == silent[0].answer
    for one in silent:
        one.fall_silent()
    for _ in range(3):
        assert await resolve(agent, is_tcp=is_tcp, attempts=1) == last.answer


async def test_healthy_first_recursor_is_the_only_one_asked(start, mock_clock):
    agent, first, second = await start(2)
    first.delay_s = 0.2
    for _ in range(3):
        assert await resolve(agent) == first.answer
    assert (len(first.queries), len(second.queries)) == (3, 0)


@both_transports
@pytest.mark.parametrize(("delay_s", "rcode"), [(0.7, Rcode.NOERROR), (1.5, Rcode.NXDOMAIN)])
async def test_slow_first_recursor_is_not_overruled(start, mock_clock, delay_s, rcode, is_tcp):
    """Only the first may know the private names."""
    agent, first, second = await start(2)
    first.delay_s, second.rcode = delay_s, rcode
    for _ in range(2):
        assert await resolve(agent, is_tcp=is_tcp) == first.answer


@both_transports
async def test_empty_answer_does_not_overrule_a_slow_first_recursor(start, mock_clock, is_tcp):
    agent, first, second = await start(2)
    first.delay_s, second.answer = 1.1, ""
    for _ in range(2):
        assert await resolve(agent, is_tcp=is_tcp) == first.answer


async def test_alias_without_an_address_does_not_overrule_it_either(start, mock_clock):
    async def respond(packet):
        response = dns.message.make_response(dns.message.from_wire(packet))
        response.answer = [dns.rrset.from_text("a.test.", 0, "IN", "CNAME", "private.test.")]
        return response.to_wire()

    agent, first, second = await start(2)
    first.delay_s, second.respond = 1.1, respond
    assert await resolve(agent) == first.answer


async def test_missing_name_is_reported_while_the_first_recursor_is_silent(start, mock_clock):
    agent, first, second = await start(2)
    first.fall_silent()
    second.rcode = Rcode.NXDOMAIN
    assert await resolve(agent) == "NXDOMAIN"
    assert await resolve(agent, "b.test", attempts=1) == "NXDOMAIN"


@both_transports
@pytest.mark.parametrize("lost", [["x.test"], ["x.test", "x.test", "y.test"]])
async def test_dead_domain_does_not_hide_a_private_name(start, mock_clock, lost, is_tcp):
    agent, first, second = await start(2)
    first.fall_silent()
    for name in lost:
        assert await resolve(agent, name, is_tcp=is_tcp) == second.answer
    await trio.sleep(60)
    first.delay_s, second.rcode = 0.2, Rcode.NXDOMAIN
    assert await resolve(agent, is_tcp=is_tcp) == first.answer


async def test_missing_names_are_reported_promptly_once_a_recursor_ignores_many(start, mock_clock):
    agent, first, second = await start(2)
    first.fall_silent()
    second.rcode = Rcode.NXDOMAIN
    for name in "abc":
        assert await resolve(agent, f"{name}.test") == "NXDOMAIN"
    assert await resolve(agent, "d.test", attempts=1, timeout_s=0.2) == "NXDOMAIN"


@both_transports
@pytest.mark.parametrize("delay_s", [0.0, 0.5])
async def test_recursor_that_comes_back_gets_its_place_again(start, mock_clock, delay_s, is_tcp):
    agent, first, second = await start(2)
    first.fall_silent()
    for _ in range(2):
        assert await resolve(agent, is_tcp=is_tcp) == second.answer
    first.delay_s = delay_s
    if delay_s:  # its reply to this lookup comes too late to be used, but shows that it is back
        await resolve(agent, is_tcp=is_tcp)
        await trio.sleep(1)
    assert await resolve(agent, is_tcp=is_tcp) == first.answer


@both_transports
async def test_late_reply_is_accepted_after_the_others_were_asked(start, mock_clock, is_tcp):
    agent, first, *others = await start(4)
    first.delay_s = 3.0
    for one in others:
        one.fall_silent()
    assert await resolve(agent, is_tcp=is_tcp, attempts=1, timeout_s=5) == first.answer


@both_transports
@pytest.mark.parametrize("down_s", [0.05, 0.95])
async def test_lookup_outlasts_a_restart(start, mock_clock, down_s, is_tcp):
    agent, only = await start(1)
    only.close()
    only.recover_after(down_s)
    assert await resolve(agent, is_tcp=is_tcp) == only.answer


@both_transports
@pytest.mark.parametrize("failure", ["closed", "REFUSED"])
async def test_refusals_are_never_cached(start, mock_clock, failure, is_tcp):
    agent, only = await start(1)
    if failure == "closed":
        only.close()
    else:
        only.rcode = Rcode[failure]
    for _ in range(3):
        assert await resolve(agent, is_tcp=is_tcp, attempts=1, timeout_s=2) == "SERVFAIL"
        await trio.sleep(4)
    only.recover()
    assert await resolve(agent, is_tcp=is_tcp, attempts=1) == only.answer


@pytest.mark.parametrize(("rcode", "delay_s"), [(Rcode.SERVFAIL, 0), (Rcode.NOERROR, 60)])
async def test_brief_failure_is_not_cached(start, mock_clock, rcode, delay_s):
    agent, only = await start(1)
    only.rcode, only.delay_s = rcode, delay_s
    assert await resolve(agent, attempts=1, timeout_s=5) == "SERVFAIL"
    only.recover()
    assert await resolve(agent, attempts=1) == only.answer


async def test_cached_failures_end_when_a_silent_recursor_answers(start, mock_clock):
    agent, only = await start(1)
    only.fall_silent()
    assert await resolve(agent, timeout_s=5) == "SERVFAIL"
    only.recover()
    assert await resolve(agent) == "SERVFAIL"
    assert await resolve(agent, "b.test") == only.answer
    assert await resolve(agent) == only.answer


async def test_recursor_that_failed_is_asked_again_while_another_is_silent(start, mock_clock):
    agent, first, second = await start(2)
    first.rcode = Rcode.SERVFAIL
    first.recover_after(0.5)
    second.fall_silent()
    assert await resolve(agent) == first.answer


async def test_recursor_that_keeps_losing_a_race_stays_available(start, mock_clock):
    agent, first, second = await start(2)
    first.delay_s, second.delay_s = 0.4, 0.2
    for _ in range(4):
        await trio.sleep(2)
        assert await resolve(agent) == first.answer
    first.close()
    assert await resolve(agent, attempts=1) == second.answer


async def test_connection_that_hangs_does_not_fail_the_retry(start, mock_clock):
    agent, only = await start(1)
    only.fall_silent()
    only.recover_after(0.5)
    assert await resolve(agent, is_tcp=True) == only.answer


async def test_retransmission_gives_a_forger_no_second_id_or_port(start, mock_clock):
    agent, only = await start(1)
    only.fall_silent()
    only.recover_after(0.5)
    assert await resolve(agent) == only.answer
    original, repeated = only.queries
    assert repeated == original


async def test_port_that_waits_for_a_late_reply_is_not_reused(start, mock_clock):
    agent, first, second = await start(2)
    first.fall_silent()
    for number in range(4):
        assert await resolve(agent, f"n{number}.test") == second.answer
    assert len({source for _, source in first.queries}) == 4


def send_back(recursor, nursery, agent, *, after_s, rcode=None):
    """Make a recursor send each query back to the agent, with a new cookie. It replies only if `rcode` is given."""
    respond = recursor.respond
    recursor.rcode = rcode or Rcode.NOERROR
    recursor.delay_s = 0.25 if rcode is not None else 600

    async def send(packet):
        await trio.sleep(after_s)
        cookie = dns.edns.GenericOption(10, len(recursor.queries).to_bytes(8))
        query = dns.message.make_query(dns.message.from_wire(packet).question[0].name, "A", options=[cookie])
        with trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
            await udp.sendto(query.to_wire(), tuple(agent))

    async def respond_and_send(packet):
        nursery.start_soon(send, packet)
        return await respond(packet)

    recursor.respond = respond_and_send


@pytest.mark.parametrize(
    ("after_s", "rcode"), [(0, None), (0.8, None), (4.8, None), (0, Rcode.SERVFAIL), (0.5, Rcode.SERVFAIL)]
)
async def test_loop_ends(nursery, start, mock_clock, after_s, rcode):
    agent, only = await start(1)
    send_back(only, nursery, agent, after_s=after_s, rcode=rcode)
    await resolve(agent)
    await trio.sleep(20)
    count = len(only.queries)
    await trio.sleep(20)
    assert len(only.queries) == count


@pytest.mark.parametrize(("after_s", "is_first"), [(0, True), (0.5, True), (1.5, True), (0.5, False)])
async def test_loop_ends_when_another_recursor_answers(nursery, start, mock_clock, after_s, is_first):
    agent, *recursors = await start(2)
    looping, working = recursors if is_first else reversed(recursors)
    send_back(looping, nursery, agent, after_s=after_s)
    working.delay_s = 0 if is_first else 0.5
    assert await resolve(agent) == working.answer
    await trio.sleep(20)
    count = len(looping.queries)
    await trio.sleep(20)
    assert len(looping.queries) == count
