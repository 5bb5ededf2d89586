"""The throughput of a cached read with a cluster token, compared with a local token on the same agent."""

from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from shoal.benchmarks.http.route import MEMBERS, AnsweringSide
from shoal.benchmarks.http_load import best_client
from shoal.benchmarks.process_cost import read_used
from shoal.node.storage.key_file import write_signing_key
from shoal.protocol.license.signing_key import format_public_key
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import measured_cluster

CONNECTION_COUNT = 16


@dataclass(slots=True)
class TokenComparison:
    """The results for both kinds of token."""

    local: AnsweringSide = field(default_factory=AnsweringSide)
    cluster: AnsweringSide = field(default_factory=AnsweringSide)

    @property
    def ratios(self) -> list[float]:
        """Requests per second with the cluster token relative to the local token, by round."""
        return [cluster / local for cluster, local in zip(self.cluster.rates, self.local.rates, strict=True)]

    @property
    def cpu_ratios(self) -> list[float]:
        """The same ratio per second of the agent's CPU time, which other processes affect less."""
        return [local / cluster for cluster, local in zip(self.cluster.cpu_s, self.local.cpu_s, strict=True)]

    def as_json(self) -> dict[str, object]:
        return {
            "local": self.local.as_json(),
            "cluster": self.cluster.as_json(),
            "ratio": median(self.ratios),
            "cpu_ratio": median(self.cpu_ratios),
        }

    def format(self) -> str:
        """Format the medians, and the range of each ratio."""
        lines = [
            f"{name:<7} token  {median(side.rates):>7,.0f} requests/s  {median(side.cpu_s) * 1e6:>5.0f} us of CPU each"
            for name, side in (("local", self.local), ("cluster", self.cluster))
        ]
        by_rate, by_cpu = (
            f"{median(ratios):.0%} [{min(ratios):.0%} .. {max(ratios):.0%}]"
            for ratios in (self.ratios, self.cpu_ratios)
        )
        return "\n".join([*lines, f"cluster/local  {by_rate}; by CPU {by_cpu}"])


def compare_tokens(rounds: int, load_s: float) -> TokenComparison:
    """Load the member list of a lone agent with each token in turn. A small response makes the token matter most."""
    load, comparison = best_client()[1], TokenComparison()
    with TemporaryDirectory(prefix="shoal-") as directory, measured_cluster(Path(directory)) as cluster:
        key_file = Path(directory, "operator.key")
        public_key = format_public_key(write_signing_key(key_file).public_key)
        agent = cluster.make("n1", "--acl", "--cluster-tokens", "--revocation-operator-key", public_key)
        agent.start()
        port = int(agent.url.rsplit(":", 1)[1])
        sides = [
            (comparison.local, _create_token(agent)),
            (comparison.cluster, _create_token(agent, "--cluster", "--operator-key", str(key_file))),
        ]
        for _ in range(rounds):
            for side, token in sides:
                used = read_used(agent.pid)
                got = load(port, MEMBERS, CONNECTION_COUNT, load_s, token)
                side.add(got, read_used(agent.pid).cpu_s_since(used))
            sides.reverse()
    return comparison


def _create_token(agent: AgentProcess, *options: str) -> str:
    created = agent.shoal("token", "create", "--name", "prometheus", "--scope", "node:read,agent:read", *options)
    if created.returncode:
        raise RuntimeError(f"cannot create a token: {created.stderr}")
    return created.stdout.strip()
