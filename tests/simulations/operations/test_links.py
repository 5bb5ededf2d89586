"""Slow links and small MTUs affect exactly the packets that they name."""

from random import Random

import pytest
import trio

from shoal.simulations.histories.history import History
from shoal.simulations.histories.link_steps import change_links
from shoal.simulations.operations.links import Links
from shoal.simulations.operations.loop import run_virtually
from shoal.simulations.operations.network import Interface, Network
from shoal.simulations.operations.sockets import UdpSocket

PORT = 7946


def deliver(impair, source, target, size=100):
    """Send a datagram on a network without latency. Return how long it took, or None if it was lost."""

    async def main():
        network = Network(Random(1), latency_s=0.0)
        sockets = {}
        for name in ("n1", "n2", "n3"):
            network.interfaces.append(interface := Interface(name, [network.new_address()], is_up=True))
            sockets[name] = UdpSocket(network, interface, {})
            sockets[name].bind((interface.addresses[0], PORT))
        impair(network.links)
        took_s = None
        with trio.move_on_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(network.run)
                sockets[source].sendto(bytes(size), sockets[target].getsockname())
                await sockets[target].wait_readable()
                took_s = trio.current_time()
                nursery.cancel_scope.cancel()
        return took_s

    return run_virtually(main, seed=1)


@pytest.mark.parametrize(
    ("names", "source", "target", "is_affected"),
    [
        (["n1"], "n1", "n2", True),
        (["n1"], "n3", "n1", True),
        (["n1"], "n2", "n3", False),
        (["n1"], "n1", "n1", False),
        (["n1", "n2"], "n2", "n1", True),
        (["n1", "n2"], "n1", "n3", False),
    ],
)
def test_impairment_applies_to_a_host_or_a_pair(names, source, target, is_affected):
    assert deliver(lambda links: links.slow(*names, delay_s=0.4), source, target) == (0.4 if is_affected else 0)
    assert deliver(lambda links: links.limit_mtu(*names, size=99), source, target) == (None if is_affected else 0)
    assert deliver(lambda links: links.limit_mtu(*names, size=100), source, target) == 0


def test_heal_ends_the_impairments_of_the_named_machines():
    def impair(links):
        links.slow("n1", delay_s=0.4)
        links.limit_mtu("n1", "n2", size=50)
        links.slow("n2", delay_s=0.1)
        links.heal("n1")

    assert deliver(impair, "n1", "n2") == 0.1


def test_steps_cut_datacenters_and_impair_links():
    history = History.parse("lan 5 dc2=n3,n4 dc3=n5; cut-dc n1 n3; slow 400 n1 n5; mtu 548 n2")
    links = Links()
    for step in history.steps:
        change_links(links, step, history)
    assert [name for name in ("n1", "n2", "n3", "n5") if links.passes("n4", name, "udp")] == ["n3", "n5"]
    assert [name for name in ("n1", "n3", "n4", "n5") if links.passes("n2", name, "udp")] == ["n1", "n5"]
    assert (links.delay_s("n5", "n1"), links.delay_s("n2", "n1")) == (0.4, 0)
    assert links.datagram_size_max("n5", "n2") == 548
