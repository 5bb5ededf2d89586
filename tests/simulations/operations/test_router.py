"""A machine behind the simulated router is reachable only on connections that it opened, while their mapping lasts."""

import errno
from functools import partial

import pytest
import trio

from shoal.simulations.operations import simulated
from shoal.simulations.operations.sockets import TcpSocket, UdpSocket

PORT = 7946


def plug_in(cluster, **settings):
    """Return a machine that is up without a node."""
    machine = cluster.create(**settings)
    machine.interface.is_up = True
    return machine


def open_socket(machine, kind, port=0):
    opened = kind(machine._network, machine.interface, {})
    opened.bind(("0.0.0.0", port))
    return opened


async def connect(source, target):
    """Return both ends of a new connection."""
    dialed = open_socket(source, TcpSocket)
    with open_socket(target, TcpSocket, PORT) as listener:
        await dialed.connect((target.address, PORT))
        accepted, _ = await listener.accept()
    return dialed, accepted


async def send(source, target):
    """Return what becomes of a segment."""
    await source.send(b"x")
    with trio.move_on_after(5):
        await target.recv(1)
        return "arrives"
    try:
        await source.send(b"x")
    except OSError as error:
        return errno.errorcode[error.errno]
    return "vanishes"


@simulated()
async def test_peer_sees_the_public_address_and_can_reply(cluster):
    server, device = plug_in(cluster), plug_in(cluster, dial_only=True)
    dialed, accepted = await connect(device, server)
    assert (dialed.getsockname()[0], accepted.getpeername()[0]) == ("192.168.1.20", "10.0.0.2")
    assert (await send(dialed, accepted), await send(accepted, dialed)) == ("arrives", "arrives")
    assert not cluster.strays


@pytest.mark.parametrize(("address", "is_stray"), [("192.168.1.20", True), ("10.0.0.2", False)])
@simulated()
async def test_nothing_else_gets_in(cluster, address, is_stray):
    server, device = plug_in(cluster), plug_in(cluster, dial_only=True)
    open_socket(device, TcpSocket, PORT)
    receiver = open_socket(device, UdpSocket, PORT)
    open_socket(server, UdpSocket).sendto(b"x", (address, PORT))
    with pytest.raises(trio.TooSlowError), trio.fail_after(5):
        await open_socket(server, TcpSocket).connect((address, PORT))
    with pytest.raises(BlockingIOError):
        receiver.recv(1)
    assert list(cluster.strays) == [("n1", address)] * is_stray


@simulated()
async def test_shared_address_is_the_server_for_all_but_the_device_itself(cluster):
    device, server, other = plug_in(cluster, dial_only=True), plug_in(cluster), plug_in(cluster)
    device.renumber(server.address)
    receivers = [open_socket(machine, UdpSocket, PORT) for machine in (device, server)]
    for sender in (device, other):
        open_socket(sender, UdpSocket).sendto(sender.name.encode(), (server.address, PORT))
    await trio.sleep(1)
    assert [receiver.recv(9) for receiver in receivers] == [b"n1", b"n3"]


@pytest.mark.parametrize(
    ("fault", "is_silent", "outbound", "inbound"),
    [
        ("lose_mappings", False, "ECONNRESET", "ECONNRESET"),
        ("lose_mappings", True, "vanishes", "vanishes"),
        ("change_public_address", False, "ECONNRESET", "vanishes"),
        ("change_public_address", True, "vanishes", "vanishes"),
    ],
)
@simulated()
async def test_fault_ends_only_the_old_connections(cluster, fault, is_silent, outbound, inbound):
    server, device = plug_in(cluster), plug_in(cluster, dial_only=True)
    dial = partial(connect, device, server)
    first, second = await dial(), await dial()
    getattr(device, fault)(is_silent=is_silent)
    assert (await send(*first), await send(*reversed(second))) == (outbound, inbound)
    dialed, accepted = await dial()
    assert (await send(accepted, dialed), accepted.getpeername()[0]) == ("arrives", device.public_address)


@simulated(nodes=2)
async def test_dial_only_members_form_a_cluster_at_one_private_address(cluster):
    devices = [await cluster.add(dial_only=True) for _ in range(2)]
    await cluster.converge()
    await trio.sleep(10)
    assert [len(device.node.engine.local.record.address.gateways) for device in devices] == [2, 2]
    assert {status for machine in cluster.machines for status in machine.statuses().values()} == {"alive"}
    assert not cluster.strays
