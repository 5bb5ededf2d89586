"""One member's data directory is on a small disk, which fills up, is emptied, and fills up again before a kill -9.

Checks that the agent keeps serving and stays alive while the disk is full. A change that cannot be stored must be
rejected, have no effect, and be logged with the reason. Writes must resume once space is available, and acknowledged
changes must survive the kill. Starting on a full disk must either work or exit with 1 and a one-line error.
"""

from typing import Any

from shoal.simulations.processes.agent_process import AgentProcess, wait_until
from shoal.simulations.processes.checker import Finding, tags_differ
from shoal.simulations.processes.scenario import RETURNED_WITHIN_S, SETTLED_WITHIN_S, Environment, RealScenario

DISK_KIB = 1_024
TAGS_PATH = "/v1/cluster/tags"
KEYS_PATH = "/v1/cluster/keys"
SPREAD_S = 2.0
"""Long enough for a rejected change to reach the other agents, had it been applied anyway."""
STORED_AGAIN_WITHIN_S = 10.0
"""The timeout for writes once space is available. The agent retries every 5 s."""
START_WITHIN_S = 60.0


def play(environment: Environment) -> None:
    """Fill, free, fill and kill."""
    agent, disk = environment.start_cluster_with_disk(DISK_KIB)
    kept = {"before": "1"}
    _expect_taken(environment, agent, kept)

    environment.run_log.add_step(f"filled the disk of {agent.name} with {disk.fill()} bytes")
    _check_changes_refused(environment, agent, kept)
    _newcomer_joins(environment, agent)

    disk.free()
    environment.run_log.add_step(f"freed space on the disk of {agent.name}")
    environment.run_log.expect(f"{agent.name} logs that writes resumed", lambda: _not_logged(agent, "saved again"),
                       STORED_AGAIN_WITHIN_S)  # fmt: skip
    kept["after"] = "2"
    _expect_taken(environment, agent, {"after": "2"})

    disk.fill()
    agent.kill()
    environment.run_log.add_step(f"refilled the disk and killed {agent.name}")
    _check_start_on_full_disk(environment, agent)
    disk.free()
    agent.start()
    environment.run_log.add_step(f"{agent.name} started with free disk space")
    environment.expect_all_alive(RETURNED_WITHIN_S)
    _expect_tags(environment, agent, kept)
    environment.expect_one_view()
    environment.check_nobody_failed(f"no member except {agent.name} was declared failed", agent)


def _expect_taken(environment: Environment, agent: AgentProcess, tags: dict[str, str]) -> None:
    def find() -> list[Finding]:
        answer = agent.ask("PUT", TAGS_PATH, body={"set": tags})
        return [] if answer.status == 200 else [_finding("takes_changes", agent, "a change", answer.status)]

    environment.run_log.expect(f"{agent.name} answers 200 to tags {tags}", find, STORED_AGAIN_WITHIN_S)


def _expect_tags(environment: Environment, agent: AgentProcess, kept: dict[str, str]) -> None:
    environment.run_log.expect(
        f"all agents show {agent.name} with tags {kept}",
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
    run_log.rest(SPREAD_S, "waiting in case a rejected change spreads")
    run_log.check("the tags are unchanged on all agents", tags_differ(environment.cluster.views(), agent.name, kept))
    run_log.check("the keys are unchanged", _keys_changed(agent, keys))
    live, ready = agent.ask("GET", "/livez").status, agent.ask("GET", "/readyz").status
    run_log.add_step(f"{agent.name} returns {live} for /livez and {ready} for /readyz")
    environment.expect_all_alive(SETTLED_WITHIN_S)


def _newcomer_joins(environment: Environment, agent: AgentProcess) -> None:
    """Join another node through the agent, which then tries to store that node's address."""
    newcomer = environment.cluster.make(f"n{environment.nodes + 1}")
    newcomer.start(join=[agent.gossip])
    environment.run_log.add_step(f"{newcomer.name} started with --join {agent.name}")
    environment.expect_all_alive(SETTLED_WITHIN_S)
    environment.run_log.expect(
        f"{agent.name} logs a failed write",
        lambda: _not_logged(agent, "the disk is full"),
        STORED_AGAIN_WITHIN_S,
    )


def _check_start_on_full_disk(environment: Environment, agent: AgentProcess) -> None:
    agent.spawn()
    wait_until(f"{agent.name} listens or exits", lambda: agent.ended or agent.logged("listening"), START_WITHIN_S)
    if not agent.ended:
        environment.run_log.check(f"{agent.name} starts on the full disk", [])
        agent.kill()
        return
    code, output = agent.wait_end(), agent.stderr().strip()
    is_plain = code == 1 and output.count("\n") == 0 and "full" in output
    text = f"{agent.name} exited with {code} when started on a full disk; output: {output[-300:]!r}"
    environment.run_log.check(
        f"starting on the full disk exits with 1: {output}",
        [] if is_plain else [Finding("plain_end", agent.name, text)],
    )


def _key_ids(agent: AgentProcess) -> list[Any]:
    return [key["id"] for key in agent.get(KEYS_PATH)["keys"]]


def _keys_changed(agent: AgentProcess, before: list[Any]) -> list[Finding]:
    now = _key_ids(agent)
    text = f"a rejected request changed the keys of {agent.name} from {' '.join(before)} to {' '.join(now)}"
    return [] if now == before else [Finding("refused_changes_nothing", agent.name, text)]


def _not_logged(agent: AgentProcess, text: str) -> list[Finding]:
    output = agent.messages()
    return (
        [] if text in output else [Finding("says_so", agent.name, f"the log of {agent.name} does not contain {text!r}")]
    )


def _finding(checker: str, agent: AgentProcess, what: str, status: int) -> Finding:
    return Finding(checker, agent.name, f"{agent.name} returned {status} for {what}")


SCENARIO = RealScenario(
    "full_disk", "fill an agent's disk, free it, then refill it and kill the agent", play, needs="disk", nodes=3
)
