"""`python -m benchmarks dns [--tiny] [--json]`."""

import json
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.dns.measure import FULL, TARGETS, TINY, Scale, compare_cpu, compare_forwarding, flood
from shoal.benchmarks.dns.recursor import running_recursor
from shoal.benchmarks.dns.servers import consul_version, running_consul, start_shoal
from shoal.benchmarks.figure import Figure, format_figures
from shoal.benchmarks.progress import Progress
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.cluster import measured_cluster


@click.command("dns")
@tiny_option
@json_option
def command(is_tiny: bool, as_json: bool) -> int:
    """Compare the CPU time per DNS query with Consul's, and count false suspicions during a flood of queries.

    Takes about 80 seconds. Needs dnsperf (Debian: apt-get install dnsperf) and Consul (`make clients`).
    """
    if not shutil.which("dnsperf"):
        raise click.ClickException("dnsperf is not installed; on Debian, run `apt-get install dnsperf`")
    machine = this_machine()
    try:
        versions = {"consul": consul_version()}
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as directory:
            figures = _measure(Path(directory), TINY if is_tiny else FULL)
    except (InvalidRequest, ExpectationFailed) as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        report = {"machine": machine.as_json(), "is_tiny": is_tiny, "versions": versions}
        print(json.dumps(report | {"figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(
            f"{machine.as_line()}\n\nCPU time per query, by type and number of instances; then forwarding and a flood"
        )
        print(format_figures(figures))
    return 0


def _measure(directory: Path, scale: Scale) -> list[Figure]:
    progress = Progress("dns")
    with running_recursor() as recursor, measured_cluster(directory) as cluster:
        with running_consul(directory, recursor) as consul:
            servers = {"shoal": start_shoal(cluster, recursor), "consul": consul}
            for server in servers.values():
                for count in TARGETS:
                    server.register(count)
            progress.report("measuring the CPU time per query")
            figures = [*compare_cpu(servers, scale), *compare_forwarding(servers, scale)]
        progress.report(f"flooding one of {len(cluster.agents)} agents for {scale.flood_s:g} s")
        return [*figures, *flood(cluster, servers["shoal"], scale)]
