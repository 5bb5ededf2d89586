# ruff: noqa: T201  # the figures are part of the result
"""Nothing that happens to a gateway or a router makes a device look failed, and a dead device is noticed.

Run these with -s to see the suspicions, and the times of the verdicts.
"""

import shutil
import signal

import pytest

from shoal.protocol.swim.values.evidence import DIAL_ONLY_NOTES, Cause
from shoal.simulations.processes.network import address_of
from tests.end_to_end.nat.exchanges import check_messages
from tests.end_to_end.nat.internet import SETTLE_S, Host
from tests.support.polling import hold_for

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

WATCH_S = 15.0
"""More than twice the time to a verdict about a silent host."""
WARM_UP_S = 5.0
"""For the watch connections and the first probes."""


def freeze(host):
    host.send_signal(signal.SIGSTOP)


def thaw(host):
    host.send_signal(signal.SIGCONT)


def power_on(host):
    host.restore_power()
    host.spawn()


def restart(host):
    host.stop()
    host.spawn()


FAULTS = {
    "kill": (Host.kill, Host.spawn),
    "power cut": (Host.cut_power, power_on),
    "freeze": (freeze, thaw),
    "restart": (restart, Host.wait_listening),
}


def watch(fleet, duration_s, excused=()):
    hold_for(duration_s, "no verdict is false", lambda: not fleet.accusations("member-failed", excused=excused))


@pytest.fixture
def running(fleet):
    fleet.start()
    watch(fleet, WARM_UP_S)
    yield fleet
    assert fleet.private_packets() == {}


@pytest.mark.parametrize("count", [1, 2], ids=["one", "both"])
@pytest.mark.parametrize("fault", FAULTS)
def test_fault_of_gateways_causes_no_false_verdict(running, fault, count):
    begin, end = FAULTS[fault]
    victims = [running.cluster.agent(name) for name in running.devices[0].gateways()[:count]]
    for victim in victims:
        begin(victim)
    watch(running, WATCH_S, victims)
    check_messages([host for host in running.hosts if host not in victims])

    for victim in victims:
        end(victim)
    running.settle()
    watch(running, WATCH_S, victims)
    check_messages(running.hosts)
    print("false suspicions:", *running.accusations("member-suspect", excused=victims), sep="\n")


@pytest.mark.skipif(not shutil.which("conntrack"), reason="conntrack is not installed")
def test_lost_mappings_cause_no_false_verdict(running):
    for _ in range(2):
        for device in running.devices:
            device.flush_mappings()
        watch(running, WATCH_S)
    check_messages(running.hosts)
    print("false suspicions:", *running.accusations("member-suspect"), sep="\n")


def test_new_public_address_causes_no_false_verdict(running):
    for number, device in enumerate(running.devices, 100):
        device.change_public_address(address_of(number))
        watch(running, WATCH_S)
    check_messages(running.hosts)
    print("false suspicions:", *running.accusations("member-suspect"), sep="\n")


@pytest.mark.parametrize(
    ("fault", "causes"), [("kill", {Cause.EXITED, Cause.HOST_SILENT}), ("power cut", {Cause.HOST_SILENT})]
)
def test_death_of_a_device_is_known_like_that_of_a_server(running, fault, causes):
    """The cause of a verdict decides which timeout applies.

    If a datagram arrives while the process is dying, its kernel resets the links, which is no evidence of an exit.
    """
    begin, end = FAULTS[fault]
    device = running.devices[0]
    victims = [device, running.servers[2]]
    for victim in victims:
        begin(victim)
        took_s = running.cluster.wait_seen(victim.name, "failed", timeout_s=SETTLE_S)
        print(f"{fault} of {victim.name}: everyone knows after {took_s:.1f} s")
        end(victim)
        running.settle()
        watch(running, WARM_UP_S, victims)

    verdicts = (entry for host in running.hosts for entry in host.history("member-failed"))
    notes = {entry.get("note") for entry in verdicts if entry["name"] == device.name}
    assert notes & {DIAL_ONLY_NOTES[cause] for cause in causes}
