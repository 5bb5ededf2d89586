"""The search for requests that stall the event loop."""

import json
import socket
from random import Random

import pytest

from shoal.api.serf.session import COMMANDS, WITHOUT_BODY
from shoal.benchmarks.command import main
from shoal.benchmarks.stalls.growth import Grower
from shoal.benchmarks.stalls.operations import BODY_SIZE_MAX, encode_sizes, rpc_bodies, rpc_operations
from shoal.benchmarks.stalls.watched_agent import forbid_outgoing


def test_it_knows_every_rpc_command_with_a_body():
    assert rpc_bodies("").keys() >= COMMANDS.keys() - WITHOUT_BODY


def test_a_part_grows_up_to_the_limit():
    operation = next(one for one in rpc_operations(Grower({}, {}, Random(1)), "") if one.name == "force-leave")
    growth = next(one for one in operation.growths if one.part == "Node")
    sizes = [len(request) for _, request in encode_sizes(operation, growth)]
    assert sizes == sorted(sizes)
    assert 0.9 * BODY_SIZE_MAX < sizes[-1] <= BODY_SIZE_MAX


def test_the_agent_may_not_dial_resolve_or_run_anything():
    forbid_outgoing("socket.getaddrinfo", ("127.0.0.1", 1))
    with pytest.raises(socket.gaierror):
        forbid_outgoing("socket.getaddrinfo", ("web0", 1))
    for event in ("socket.connect", "socket.sendto", "subprocess.Popen"):
        with pytest.raises(OSError, match="forbidden"):
            forbid_outgoing(event, ())


@pytest.mark.long
def test_it_measures_a_real_agent(capsys):
    main(["stalls", "--tiny", "--json"])
    costs = [request["cost"] for request in json.loads(capsys.readouterr().out)["requests"]]
    assert {"404", "ok"} <= {cost["status"] for cost in costs}
    assert all(cost["stall_s"] > 0 and cost["peak_mib"] > 0 for cost in costs)
