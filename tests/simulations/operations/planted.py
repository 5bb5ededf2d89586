"""Runs a history, and plants defects in what a machine says."""

import json
from dataclasses import replace

from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import Machine


def run(history, until_rule=""):
    return HistoryTrial.of(1, History.parse(history), until_rule=until_rule).run()


def broken_rules(history, until_rule=""):
    return {violation.checker for violation in run(history, until_rule).violations}


def rewrite(patch, route, change):
    """Pass the body of each response from a route through a function."""
    http = Machine.http

    async def respond_wrongly(self, target, *arguments, **options):
        reply = await http(self, target, *arguments, **options)
        return replace(reply, body=change(reply.body)) if target == route else reply

    patch(Machine, "http", respond_wrongly)


def findings_are(*findings):
    def plant(patch):
        rewrite(
            patch, "/v1/cluster/status", lambda body: json.dumps(json.loads(body) | {"findings": findings}).encode()
        )

    return plant
