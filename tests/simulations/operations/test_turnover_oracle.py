"""The oracle catches lost and revived external entries, and promises nothing that no disk can keep.

The defects are planted in what a machine does or says, so they do not depend on how the product stores entries.
"""

import pytest

from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import Machine
from shoal.simulations.operations.front_ends import HttpReply, decode_reply

pytestmark = pytest.mark.slow

RESTART = "lan 1; put-entry 1 n1; restart n1"
DELETE_AND_RESTART = "lan 1; put-entry 1 n1; delete-entry 1 n1; restart n1"
UPDATE_AND_RESTART = "lan 1; put-entry 2 n1; put-entry 2 n1; restart n1"
PUT = "lan 2; put-entry 1 n1; wait 3"
PUT_IN_OTHER_SITE = "lan 2 dc2=n2; put-entry 1 n1; wait 3"
DELETE_BEHIND_SPLIT = "lan 2; put-entry 1 n1; wait 3; split n1; delete-entry 1 n2; wait 3; heal"


def broken_rules(history):
    return {violation.checker for violation in HistoryTrial.of(1, History.parse(history)).run().violations}


def restart_undoes_the_last_write(patch):
    consul, stop = Machine.consul, Machine.stop
    images = []

    async def save_before_writes(self, target, method="GET", body=None):
        if method == "PUT":
            images.append(self.snapshot())
        return await consul(self, target, method, body)

    async def stop_and_roll_back(self):
        await stop(self)
        self.restore(images[-1])

    patch(Machine, "consul", save_before_writes)
    patch(Machine, "stop", stop_and_roll_back)


def entries_resolve_as(name, service):
    """Return a defect with which one machine's DNS looks up another service in place of every entry."""

    def plant(patch):
        resolve = Machine.resolve

        async def resolve_wrongly(self, question, kind="A"):
            is_affected = self.name == name and question.startswith("ext")
            return await resolve(self, f"{service}.service.consul" if is_affected else question, kind)

        patch(Machine, "resolve", resolve_wrongly)

    return plant


def requests_get(status, body, *, containing):
    """Return a defect with which Consul's API gives a fixed response in place of some real ones."""

    def plant(patch):
        consul = Machine.consul

        async def respond_wrongly(self, target, method="GET", request=None):
            reply = await consul(self, target, method, request)
            return HttpReply(status, reply.headers, body) if containing in target else reply

        patch(Machine, "consul", respond_wrongly)

    return plant


def first_host_ignores_deregistrations(patch):
    resolve = Machine.resolve
    listed = {}

    async def resolve_from_cache(self, question, kind="A"):
        response = await resolve(self, question, kind)
        if self.name == "n1" and question.startswith("ext") and decode_reply(response).records:
            listed[question] = response
        return listed.get(question, response) if self.name == "n1" else response

    patch(Machine, "resolve", resolve_from_cache)


DEFECTS = [
    (restart_undoes_the_last_write, RESTART, "external/lost"),
    (restart_undoes_the_last_write, DELETE_AND_RESTART, "external/revived"),
    (restart_undoes_the_last_write, UPDATE_AND_RESTART, "external/rolled-back"),
    (entries_resolve_as("n2", "nothing"), PUT, "external/lost"),
    (entries_resolve_as("n2", "nothing"), PUT_IN_OTHER_SITE, "external/lost"),
    (entries_resolve_as("n2", "svc-n2"), PUT, "external/invented"),
    (requests_get(200, b"[]", containing="&index="), PUT, "external/lost"),
    (requests_get(500, b"", containing="/v1/health/service/ext"), PUT, "external/error"),
    (first_host_ignores_deregistrations, DELETE_BEHIND_SPLIT, "external/revived"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "history", "rule"), DEFECTS)
def test_planted_defect_is_caught(monkeypatch, plant, history, rule):
    plant(monkeypatch.setattr)
    assert rule in broken_rules(history)


@pytest.mark.parametrize("history", sorted({history for _, history, _ in DEFECTS}))
def test_history_is_clean_without_the_defect(history):
    assert not broken_rules(history)


@pytest.mark.parametrize(
    "history",
    [
        pytest.param("lan 2; split n1; put-entry 1 n1; recreate n1; heal", id="only copy is wiped"),
        pytest.param("lan 2 dc2=n2; put-entry 1 n2; wait 3; lose n2; wait 10; restart n1", id="only a remote copy"),
        pytest.param("lan 2 skewed; split n2; put-entry 1 n2; put-entry 1 n1; heal", id="concurrent writes"),
        pytest.param(
            "lan 2; put-entry 1 n1; wait 3; lose n1; delete-entry 1 n2; lose n2; start n1", id="stale host is alone"
        ),
    ],
)
def test_nothing_is_promised_beyond_the_disks(history):
    assert not broken_rules(history)
