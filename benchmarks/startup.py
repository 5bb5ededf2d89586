"""`python -m benchmarks startup [--tiny] [--json]`: the cost of starting an agent and of running a short command.

This tree and a released commit take turns under the same interpreter and libraries, so that only Shoal's own code
differs. The first round is discarded because it compiles the bytecode.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.compare.products.node_process import NodeProcess
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.process_cost import read_used
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.node.storage.key_file import write_key_file
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.child import child_environ, signals_interrupt
from shoal.simulations.processes.port_block import free_port

RELEASE = "9033d749"
TARGETS = {"agent": 1 / 2, "members": 2 / 3}
"""The upper bounds, as fractions of the release's figures."""
ROUNDS = 9
SHOAL = (sys.executable, "-P", "-m", "shoal")
"""Without -P, a checkout in the working directory would take precedence over PYTHONPATH."""
TIMEOUT_S = 60.0
POLL_S = 0.005


@click.command("startup")
@tiny_option
@json_option
def command(is_tiny: bool, as_json: bool) -> int:
    """Measure an agent's CPU time until its first HTTP response, and the wall time of `shoal members`.

    Both are compared with release 9033d749 if it is in the git history.
    """
    machine = this_machine()
    try:
        with signals_interrupt(), TemporaryDirectory(prefix="shoal-") as name:
            trees = {"shoal": ROOT}
            if _export_release(Path(name)):
                trees[RELEASE] = Path(name) / RELEASE
            else:
                click.echo(f"Commit {RELEASE} is not in the git history, so it is left out.", err=True)
            figures = list(_compare(trees, 1 if is_tiny else ROUNDS))
    except (OSError, subprocess.SubprocessError) as error:
        raise click.ClickException(str(error)) from None
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


def _export_release(directory: Path) -> bool:
    """Unpack the release into a subdirectory named after it. Return False if git or the commit is missing."""
    git = ["git", "-C", str(ROOT), "archive", f"--prefix={RELEASE}/", RELEASE]
    try:
        archive = subprocess.run(git, capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    except (FileNotFoundError, subprocess.CalledProcessError):
        return False
    subprocess.run(["tar", "-xf", "-"], input=archive, cwd=directory, check=True, timeout=TIMEOUT_S)
    return True


def _compare(trees: Mapping[str, Path], rounds: int) -> Iterator[Figure]:
    samples = [{name: _measure(tree) for name, tree in trees.items()} for _ in range(1 + rounds)][1:]
    for key, ratio in TARGETS.items():
        at_most = None
        if RELEASE in trees:
            released = figure(f"{RELEASE}: {key}", "s", [sample[RELEASE][key] for sample in samples])
            at_most = ratio * released.median
            yield released
        yield figure(f"shoal: {key}", "s", [sample["shoal"][key] for sample in samples], at_most=at_most)


def _measure(tree: Path) -> dict[str, float]:
    """Start a new agent from a source tree and run that tree's `shoal members` against it. Return seconds."""
    environ, http = {"PYTHONPATH": str(tree)}, f"127.0.0.1:{free_port()}"
    with TemporaryDirectory(prefix="shoal-") as directory:
        write_key_file(key_file := Path(directory, "cluster.key"))
        arguments = [
            *("agent", "--name", "n1", "--bind", f"127.0.0.1:{free_port()}", "--http", http),
            *("--data-dir", f"{directory}/n1", "--key-file", str(key_file)),
        ]
        with closing(NodeProcess("n1", [*SHOAL, *arguments], environ)) as agent:
            _wait_for_response(agent, Client(f"http://{http}"))
            cpu_s, began = read_used(agent.pid).cpu_s, time.monotonic()
            members = [*SHOAL, "members", "--http", http, "--data-dir", f"{directory}/n1"]
            subprocess.run(
                members, env=child_environ() | environ, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S
            )
            return {"agent": cpu_s, "members": time.monotonic() - began}


def _wait_for_response(agent: NodeProcess, client: Client) -> None:
    while True:
        try:
            client.members()
        except ClientError as error:
            if agent.has_ended() or time.monotonic() > agent.started_at + TIMEOUT_S:
                agent.read_lines()
                raise click.ClickException(f"the agent did not start: {' '.join(agent.last_lines) or error}") from None
            time.sleep(POLL_S)
        else:
            return
