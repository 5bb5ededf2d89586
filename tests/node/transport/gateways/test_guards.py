"""What a member, and a stranger at its port, can make a gateway do; and what a gateway can do to its member."""

import errno
from collections import Counter
from contextlib import suppress

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.node.transport.gateways import gateway as limits
from shoal.node.transport.gateways.link import Link
from shoal.protocol.address import Address
from shoal.protocol.security.opened import DropReason
from shoal.protocol.swim.effects import Refuted
from shoal.protocol.wire.framing import encode_frame
from shoal.protocol.wire.link import SPLICE_ANSWER, SPLICE_REQUEST, SPLICED, TICKET_SIZE, LinkKind, LinkMessage
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


def id_of(machine):
    return machine.node.engine.context.own_id


def gateways_of(cluster, device):
    return [one for id in device.node.uplinks.gateways for one in cluster.running if id_of(one) == id]


async def add_device(cluster, seed="n1"):
    device = await cluster.add([cluster[seed]], dial_only=True)
    await cluster.converge()
    await trio.sleep(2)
    return device


def wrap(sender, gateway, device, datagram):
    with running_on(sender.host):
        key = sender.node.engine.public_key(id_of(gateway))
        return sender.node.driver.cipher.wrap(id_of(gateway), key, id_of(device), datagram)


def seal(sender, device):
    with running_on(sender.host):
        key = sender.node.engine.public_key(id_of(device))
        return sender.node.driver.cipher.seal(id_of(device), key, b"\x90", b"", is_plain=True)


def record_deliveries(gateway):
    delivered = []
    gateway.node.streams.gateway.deliver = lambda _to, datagram: delivered.append(datagram)
    return delivered


async def open_with(sender, gateway, frame):
    """Send a first frame to a gateway. Return the stream, and the first byte of the response or b"" for a close."""
    with running_on(sender.host):
        stream = await sender.node.streams.connect(gateway.node.address, 1)
    await stream.send_all(encode_frame(frame))
    with suppress(trio.BrokenResourceError), trio.fail_after(2):
        return stream, await stream.receive_some(1)
    return stream, b""


async def splice(sender, gateway, device):
    return await open_with(sender, gateway, SPLICE_REQUEST + wrap(sender, gateway, device, None))


async def is_open(stream):
    with suppress(trio.BrokenResourceError), trio.move_on_after(0.1) as wait:
        await stream.receive_some()
    return wait.cancelled_caught


@simulated(2)
async def test_only_fresh_and_intact_envelopes_of_members_are_forwarded(cluster):
    device = await add_device(cluster)
    gateway, sender = cluster["n1"], cluster["n2"]
    stranger = await cluster.add([])
    stranger.node.engine.public_key = sender.node.engine.public_key
    driver = gateway.node.driver
    delivered = record_deliveries(gateway)
    datagram = seal(sender, device)
    envelope = wrap(sender, gateway, device, datagram)

    for index in range(2, len(envelope)):
        driver.handle_datagram(envelope[:index] + bytes([envelope[index] ^ 1]) + envelope[index + 1 :])
        driver.handle_datagram(envelope[:index])
    driver.handle_datagram(wrap(stranger, gateway, device, seal(stranger, device)))
    driver.handle_datagram(wrap(sender, gateway, device, None))
    driver.handle_datagram(wrap(sender, gateway, device, datagram + bytes(1_400)))
    assert delivered == []

    driver.handle_datagram(envelope)
    driver.handle_datagram(envelope)
    assert delivered == [datagram]
    assert driver.drops[DropReason.REPLAYED] == 1


@simulated(3)
async def test_flood_of_one_member_leaves_the_allowance_of_another(cluster):
    device = await add_device(cluster)
    gateway, flooder, other = cluster.machines[:3]
    delivered = record_deliveries(gateway)
    for _ in range(limits.DATAGRAMS_PER_S + 100):
        gateway.node.driver.handle_datagram(wrap(flooder, gateway, device, seal(flooder, device)))
    assert len(delivered) <= limits.DATAGRAMS_PER_S
    datagram = seal(other, device)
    gateway.node.driver.handle_datagram(wrap(other, gateway, device, datagram))
    assert delivered[-1] == datagram


@simulated(2)
async def test_invalid_first_frames_get_no_response(cluster):
    device = await add_device(cluster)
    gateway, sender = cluster["n1"], cluster["n2"]
    request = SPLICE_REQUEST + wrap(sender, gateway, device, None)
    assert (await open_with(sender, gateway, request))[1] == SPLICED
    frames = {
        "replayed": request,
        "empty": SPLICE_REQUEST,
        "forged": request[:-1] + bytes([request[-1] ^ 1]),
        "a captured datagram": SPLICE_REQUEST + wrap(sender, gateway, device, seal(sender, device)),
        "for a member without a link": SPLICE_REQUEST + wrap(sender, gateway, sender, None),
        "false ticket": SPLICE_ANSWER + bytes(TICKET_SIZE),
    }
    responses = {name: (await open_with(sender, gateway, frame))[1] for name, frame in frames.items()}
    assert responses == dict.fromkeys(frames, b"")


@simulated(1)
async def test_key_holder_that_has_not_joined_gets_no_link(cluster):
    gateway = cluster["n1"]
    outsider = await cluster.add([], dial_only=True)
    with running_on(outsider.host):
        stream = await outsider.node.streams.connect(gateway.node.address, 1)
        await outsider.node.streams.open_link(stream, id_of(gateway))
    assert not await is_open(stream)
    assert list(gateway.statuses()) == ["n1"]


@pytest.fixture
def few_slots(monkeypatch):
    monkeypatch.setattr(limits, "LINKS_MAX", 2)
    monkeypatch.setattr(limits, "SPLICES_MAX", 6)


@simulated(1)
async def test_newcomers_evict_no_link_of_an_older_member_but_that_of_a_failed_one(cluster, few_slots):
    del few_slots
    serves = cluster["n1"].node.streams.gateway.serves
    first, second = await add_device(cluster), await add_device(cluster)
    newcomer = await cluster.add([cluster["n1"]], dial_only=True)
    for _ in range(20):
        await trio.sleep(0.5)
        assert [serves(id_of(one)) for one in (first, second, newcomer)] == [True, True, False]
    await first.lose()
    await cluster.until(lambda: serves(id_of(newcomer)), 20)
    assert serves(id_of(second))


@simulated(3)
async def test_member_with_the_most_splices_loses_them(cluster, few_slots):
    del few_slots
    device = await add_device(cluster)
    gateway, greedy, modest = cluster.machines[:3]
    kept, _ = await splice(modest, gateway, device)
    streams = [(await splice(greedy, gateway, device))[0] for _ in range(12)]
    late, response = await splice(modest, gateway, device)
    assert response == SPLICED
    assert await is_open(kept)
    assert await is_open(late)
    assert 0 < sum([await is_open(stream) for stream in streams]) <= limits.SPLICES_MAX - 2


@simulated(2)
async def test_splice_copies_at_a_limited_rate(cluster, monkeypatch):
    """Two members that collude cannot use a gateway as a fast relay."""
    device = await add_device(cluster)
    received = 0

    async def count(stream):
        nonlocal received
        async for data in stream:
            received += len(data)

    monkeypatch.setattr(device.node.streams, "accept", count)
    stream, _ = await splice(cluster["n2"], cluster["n1"], device)
    bytes_per_s = limits.CHUNKS_PER_S * limits.READ_SIZE
    await stream.send_all(bytes(3 * bytes_per_s))
    await trio.sleep(0.5)
    assert bytes_per_s <= received <= 1.5 * bytes_per_s
    await cluster.until(lambda: received == 3 * bytes_per_s, 5)


@simulated(2)
async def test_link_that_floods_is_closed(cluster):
    device = await add_device(cluster)
    link = device.node.uplinks._links[id_of(cluster["n1"])].link
    for _ in range(2 * limits.PINGS_PER_S):
        link.send(LinkMessage(LinkKind.PING))
    await cluster.until(lambda: link.scope.cancel_called, 1)


def count_refutations(device):
    refutations = []
    device.node.driver.subscribe(refutations.append, Refuted)
    return refutations


@simulated(3)
async def test_damaged_copy_from_one_gateway_does_not_suppress_the_other(cluster):
    device = await add_device(cluster)
    liar, honest = gateways_of(cluster, device)
    cluster.links.slow(honest.name, device.name, delay_s=0.02)
    deliver = liar.node.streams.gateway.deliver
    liar.node.streams.gateway.deliver = lambda to, data: deliver(to, data[:48] + bytes([data[48] ^ 1]) + data[49:])
    refutations = count_refutations(device)
    await trio.sleep(20)
    assert not refutations
    assert device.node.driver.drops[DropReason.NOT_OPENED]
    assert not device.node.driver.drops[DropReason.REPLAYED]


@simulated(3)
async def test_device_replaces_one_of_two_gateways_that_drop_everything(cluster):
    device = await add_device(cluster)
    liars = gateways_of(cluster, device)
    (honest,) = set(cluster.machines[:3]) - set(liars)
    for liar in liars:
        record_deliveries(liar)
        liar.node.streams.gateway.call = lambda _to: trio.sleep_forever()
    await cluster.until(lambda: honest in gateways_of(cluster, device), 20)
    await cluster.converge()


@simulated(5)
async def test_accusations_never_take_a_device_from_its_seed(cluster):
    device = await add_device(cluster, seed="n3")
    accuser = cluster["n5"].node
    used = set()
    for _ in range(8):
        with running_on(cluster["n5"].host):
            member = accuser.engine.membership.writable(id_of(device))
            accuser.engine.suspicions.accuse(accuser.driver.now, member, ())
            accuser.driver.perform(accuser.engine.context.drain())
        await trio.sleep(11)
        gateways = [one.name for one in gateways_of(cluster, device)]
        assert len(gateways) == 2
        assert "n3" in gateways
        used.update(gateways)
    assert len(used) == 5


@simulated(3)
async def test_local_shortage_is_no_evidence_against_a_device(cluster, monkeypatch):
    async def run_out(*_):
        await trio.lowlevel.checkpoint()
        raise OSError(errno.EMFILE, "Too many open files")

    device = await add_device(cluster)
    (dialer,) = set(cluster.machines[:3]) - set(gateways_of(cluster, device))
    monkeypatch.setattr(dialer.node.streams, "connect", run_out)
    with pytest.raises(OSError, match="Too many open files"):
        await reach(dialer, device)


@simulated(5)
async def test_seed_that_was_down_is_still_preferred_to_newcomers(cluster):
    seed = cluster["n1"]
    device = await add_device(cluster)
    await seed.crash()
    await trio.sleep(2)
    await seed.start()
    await cluster.converge()
    await trio.sleep(5)
    assert seed not in gateways_of(cluster, device)
    await gateways_of(cluster, device)[0].crash()
    await trio.sleep(1)
    assert seed in gateways_of(cluster, device)


async def reach(dialer, device):
    with running_on(dialer.host):
        return await dialer.node.streams.reach(id_of(device), dialer.node.engine.context.address(id_of(device)), 1)


@simulated(3)
async def test_gateway_that_fakes_splices_does_not_block_every_stream(cluster):
    async def fake(_request, dialer):
        await dialer.send_all(SPLICED)

    device = await add_device(cluster)
    liar, honest = gateways_of(cluster, device)
    (dialer,) = set(cluster.machines[:3]) - {liar, honest}
    liar.node.streams.gateway._splice = fake
    assert any([await is_open(await reach(dialer, device)) for _ in range(12)])


@simulated(4)
async def test_two_members_cannot_use_up_the_calls_of_a_device(cluster):
    device = await add_device(cluster)
    gateway, dialer, *greedy = cluster.machines[:4]

    async def ask(member):
        with suppress(trio.TooSlowError):
            stream, _ = await splice(member, gateway, device)
            stream.socket.close()

    async with trio.open_nursery() as nursery:
        for member in greedy * 64:
            nursery.start_soon(ask, member)
        await trio.sleep(0.005)
        assert (await splice(dialer, gateway, device))[1] == SPLICED


@simulated(2)
async def test_messages_of_later_versions_count_toward_a_flood(cluster):
    device = await add_device(cluster)
    link = device.node.uplinks._links[id_of(cluster["n1"])].link
    unknown = b"\x91\x09"
    await link._stream.send_all(link._channel.seal(unknown))
    await trio.sleep(1)
    assert not link.scope.cancel_called
    await link._stream.send_all(b"".join(link._channel.seal(unknown) for _ in range(2 * limits.PINGS_PER_S)))
    await cluster.until(lambda: link.scope.cancel_called, 1)


@simulated(1)
async def test_candidate_that_never_confirms_a_link_loses_it(cluster):
    ended = trio.Event()

    async def chatter(_id, stream, channel):
        link = Link(stream, channel)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(link.run, lambda _: None)
            while not link.scope.cancel_called:
                link.send(LinkMessage(LinkKind.DATAGRAM, b"noise"))
                await trio.sleep(0.5)
        ended.set()

    cluster["n1"].node.streams.gateway.serve_link = chatter
    await cluster.add(dial_only=True)
    await cluster.until(ended.is_set, 5)


@simulated(3)
async def test_gateway_at_an_unproven_address_gets_few_envelopes(cluster):
    """A device and a gateway that collude could otherwise aim every member's gossip at a third party."""
    device = await add_device(cluster)
    liar, honest = gateways_of(cluster, device)
    (sender,) = set(cluster.machines[:3]) - {liar, honest}
    third_party = Address("10.0.0.250", 53)
    context, driver = sender.node.engine.context, sender.node.driver
    address_of = context.address
    context.address = lambda id: third_party if id == id_of(liar) else address_of(id)
    sent = Counter()
    driver.datagrams.send = lambda _datagram, to: sent.update([to])
    with running_on(sender.host):
        for _ in range(200):
            driver.send_through_gateways(id_of(device), address_of(id_of(device)), seal(sender, device))
    assert sent[honest.node.address] == 200
    assert sent[third_party] <= 20


@simulated(3)
async def test_sender_proves_a_gateway_that_it_has_not_met(cluster):
    device = await add_device(cluster)
    gateways = gateways_of(cluster, device)
    (sender,) = set(cluster.machines[:3]) - set(gateways)
    gossip = sender.node.engine.gossip
    for gateway in gateways:
        gossip.proofs.forget(id_of(gateway))
    with running_on(sender.host):
        assert await sender.node.driver.ping(id_of(device), 0.1).wait()
    await trio.sleep(0.01)
    assert all(gossip.is_proven(id_of(gateway)) for gateway in gateways)


@simulated(2)
async def test_device_slows_down_only_if_both_gateways_are_behind(cluster):
    device = await add_device(cluster)
    awareness = device.node.engine.context.awareness
    scores = []
    for overloaded in (cluster.machines[:1], cluster.machines[:2]):
        for _ in range(4):
            for gateway in overloaded:
                with running_on(gateway.host):
                    gateway.node.engine.handle_backlog(gateway.node.driver.now)
                    gateway.node.streams.gateway.deliver(id_of(device), seal(gateway, device))
            await trio.sleep(0.3)
        scores.append(awareness.lifeguard_score)
    assert scores[0] == 0 < scores[1]
    await cluster.until(lambda: not awareness.score, 60)


@simulated(3)
async def test_links_are_replaced_before_a_watcher_misses_the_device(cluster):
    device = await add_device(cluster)
    gateways = gateways_of(cluster, device)
    (spare,) = set(cluster.machines[:3]) - set(gateways)
    for gateway in gateways:
        await gateway.lose()
    await cluster.until(lambda: id_of(spare) in device.node.address.gateways, 1.5)


@simulated(3)
async def test_replacement_of_one_gateway_is_left_to_gossip(cluster):
    device = await add_device(cluster)
    announcements = []
    device.node.engine.local.announce = announcements.append
    lost, kept = gateways_of(cluster, device)
    (spare,) = set(cluster.machines[:3]) - {lost, kept}
    await lost.crash()
    await cluster.until(lambda: id_of(spare) in kept.node.engine.context.address(id_of(device)).gateways, 2)
    assert not announcements
