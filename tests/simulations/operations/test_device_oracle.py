"""The oracle holds a dial-only member to the same promises as any other, as far as a server connects it."""

from functools import partial

import pytest

from shoal.node.runtime.host import current_host
from shoal.node.transport.gateways import uplinks
from shoal.node.transport.gateways.link import Link
from shoal.node.transport.gateways.routes import Routes
from shoal.protocol.address import Address
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow


def broken_rules(text):
    return {one.checker: one.text for one in HistoryTrial.of(1, History.parse(text)).run().violations}


def quiet_link_is_never_tested(patch):
    patch(uplinks, "QUIET_INTERVALS", 1_000)


def link_delays_messages(patch):
    send = Link.send
    patch(Link, "send", lambda *arguments: current_host()._network.call_later(0.6, partial(send, *arguments)))


def private_address_is_dialed_too(patch):
    send = Routes._send

    def send_twice(routes, to, address, datagram):
        routes._driver.datagrams.send(datagram, Address(*address))
        send(routes, to, address, datagram)

    patch(Routes, "_send", send_twice)


@pytest.mark.parametrize(
    ("plant", "history", "rule"),
    [
        (quiet_link_is_never_tested, "lan 4 dial-only=n3,n4; wait 3; nat-drop n3 n4; wait 30", "reachable/failed"),
        (private_address_is_dialed_too, "lan 2 dial-only=n2", "private/dialed"),
        *long_cases((link_delays_messages, "lan 3 dial-only=n3; wait 10; deploy 2 n1", "late/healthy")),
    ],
)
def test_history_fails_only_with_the_defect(monkeypatch, plant, history, rule):
    assert not broken_rules(history)
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history)


@pytest.mark.parametrize(
    "history",
    [
        "lan 3 dial-only=n2,n3; lose n1; wait 30; start n1",
        *long_cases(
            "lan 3 dial-only=n2,n3; stop n1; wait 8; start n1",
            "lan 3 dial-only=n2,n3; pause n1; wait 20; resume n1",
            "lan 5 dial-only=n4,n5; split n1 n4; wait 30; heal",
            "lan 5 dial-only=n4,n5; cut n1 n2; cut n4 n3; wait 30; deploy 3 n1 n4; wait 10; heal",
            "lan 4 dial-only=n4; block-tcp n4; wait 40; heal",
            "lan 4 dial-only=n4; block-udp n4; wait 40; register n1 n4; wait 30; heal",
            "lan 4 dial-only=n3,n4; drop 10; nat-drop n3; deploy 3 n1 n4; wait 30; heal",
            "lan 4 dial-only=n4; mtu 1200 n1; deploy-large 3 n2 n4; wait 10; slow 400 n2; wait 10; deploy 3 n3; wait 9",
            "lan 4 dial-only=n4 restart-grace=20; wait 10; crash n4; wait 3; restart n1 n2 n3; wait 30; start n4",
        ),
    ],
)
def test_devices_keep_the_promises_when_their_paths_fail(history):
    assert not broken_rules(history)
