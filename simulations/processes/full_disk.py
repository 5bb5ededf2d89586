"""One member's data directory is on a small disk, which fills up, is emptied, and fills up again before a kill -9.

What must hold: on the full disk the agent runs on, answers, and is alive for all; a change that cannot be stored is
refused and changes nothing, and the log has the reason; once there is room, changes are stored again. Changes that were
answered with 200 are there after the kill. A start on the full disk works, or ends with 1 and one sentence.
"""

from typing import Any

from shoal.simulations.processes.agent_process import AgentProcess, wait_until
from shoal.simulations.processes.checker import Finding, tags_differ
from shoal.simulations.processes.scenario import RETURNED_WITHIN_S, SETTLED_WITHIN_S, Environment, RealScenario

DISK_KIB = 1_024
TAGS_PATH = "/v1/cluster/tags"
KEYS_PATH = "/v1/cluster/keys"
SPREAD_S = 2.0
"""After a refused change: had it been made all the same, the others would show it by then."""
STORED_AGAIN_WITHIN_S = 10.0
"""Once there is room: the agent tries again every 5 s."""
START_WITHIN_S = 60.0


def play(environment: Environment) -> None:
    """Fill, free, fill and kill."""
    agent, disk = environment.start_cluster_with_disk(DISK_KIB)
    kept = {"before": "1"}
    _expect_taken(environment, agent, kept)

    environment.run_log.add_step(f"{disk.fill()} bytes more fill the disk of {agent.name}")
    _check_changes_refused(environment, agent, kept)
    _newcomer_joins(environment, agent)

    disk.free()
    environment.run_log.add_step(f"the disk of {agent.name} has room again")
    environment.run_log.expect(f"{agent.name} logs that it stores again", lambda: _not_logged(agent, "stored again"),
                       STORED_AGAIN_WITHIN_S)  # fmt: skip
    kept["after"] = "2"
    _expect_taken(environment, agent, {"after": "2"})

    disk.fill()
    agent.kill()
    environment.run_log.add_step(f"the disk of {agent.name} is filled again, and {agent.name} killed")
    _check_start_on_full_disk(environment, agent)
    disk.free()
    agent.start()
    environment.run_log.add_step(f"{agent.name} started with room on its disk")
    environment.expect_all_alive(RETURNED_WITHIN_S)
    _expect_tags(environment, agent, kept)
    environment.expect_one_view()
    environment.check_nobody_failed(f"nobody but {agent.name} was ever held failed", agent)


def _expect_taken(environment: Environment, agent: AgentProcess, tags: dict[str, str]) -> None:
    def find() -> list[Finding]:
        answer = agent.ask("PUT", TAGS_PATH, body={"set": tags})
        return [] if answer.status == 200 else [_finding("takes_changes", agent, "a change", answer.status)]

    environment.run_log.expect(f"{agent.name} answers 200 to tags {tags}", find, STORED_AGAIN_WITHIN_S)


def _expect_tags(environment: Environment, agent: AgentProcess, kept: dict[str, str]) -> None:
    environment.run_log.expect(
        f"all show {agent.name} with tags {kept}",
        lambda: tags_differ(environment.cluster.views(), agent.name, kept),
        SETTLED_WITHIN_S,
    )


def _check_changes_refused(environment: Environment, agent: AgentProcess, kept: dict[str, str]) -> None:
    run_log, keys = environment.run_log, _key_ids(agent)
    answers = (
        ("new tags", agent.ask("PUT", TAGS_PATH, body={"set": {"during": "3"}, "delete": ["before"]})),
        ("a new key", agent.ask("POST", KEYS_PATH, body={})),
    )
    for what, answer in answers:
        findings = [_finding("refuses", agent, what, answer.status)] if answer.status < 400 else []
        run_log.check(f"{agent.name} refuses {what} ({answer.status})", findings)
    run_log.rest(SPREAD_S, "what was refused would spread")
    run_log.check("the tags are as before on all", tags_differ(environment.cluster.views(), agent.name, kept))
    run_log.check("the keys are as before", _keys_changed(agent, keys))
    live, ready = agent.ask("GET", "/livez").status, agent.ask("GET", "/readyz").status
    run_log.add_step(f"{agent.name} answers /livez with {live}, /readyz with {ready}")
    environment.expect_all_alive(SETTLED_WITHIN_S)


def _newcomer_joins(environment: Environment, agent: AgentProcess) -> None:
    """Have another node join through the agent, which then wants to store its address."""
    newcomer = environment.cluster.make(f"n{environment.nodes + 1}")
    newcomer.start(join=[agent.gossip])
    environment.run_log.add_step(f"{newcomer.name} started with --join {agent.name}")
    environment.expect_all_alive(SETTLED_WITHIN_S)
    environment.run_log.expect(
        f"{agent.name} logs that it cannot store",
        lambda: _not_logged(agent, "the disk is full"),
        STORED_AGAIN_WITHIN_S,
    )


def _check_start_on_full_disk(environment: Environment, agent: AgentProcess) -> None:
    agent.spawn()
    wait_until(f"{agent.name} listens or ends", lambda: agent.ended or agent.logged("listening"), START_WITHIN_S)
    if not agent.ended:
        environment.run_log.check(f"{agent.name} starts on the full disk", [])
        agent.kill()
        return
    code, output = agent.wait_end(), agent.stderr().strip()
    is_plain = code == 1 and output.count("\n") == 0 and "full" in output
    text = f"{agent.name} started on a full disk ended with {code}, with the output {output[-300:]!r}"
    environment.run_log.check(
        f"a start on the full disk ends with 1: {output}", [] if is_plain else [Finding("plain_end", agent.name, text)]
    )


def _key_ids(agent: AgentProcess) -> list[Any]:
    return [key["id"] for key in agent.get(KEYS_PATH)["keys"]]


def _keys_changed(agent: AgentProcess, before: list[Any]) -> list[Finding]:
    now = _key_ids(agent)
    text = f"{agent.name} holds keys {' '.join(now)} after a refused change; it held {' '.join(before)}"
    return [] if now == before else [Finding("refused_changes_nothing", agent.name, text)]


def _not_logged(agent: AgentProcess, text: str) -> list[Finding]:
    output = agent.messages()
    return [] if text in output else [Finding("says_so", agent.name, f"the log of {agent.name} does not have {text!r}")]


def _finding(checker: str, agent: AgentProcess, what: str, status: int) -> Finding:
    return Finding(checker, agent.name, f"{agent.name} answered {status} to {what}")


SCENARIO = RealScenario(
    "full_disk", "a data directory's disk fills up, is emptied, and fills up before a kill", play, needs="disk", nodes=3
)
