"""What the members see when an embedding program ends: the guide's table, with real processes and real signals."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from textwrap import indent

import pytest

from shoal import Config, blocking
from tests.support import ROOT
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

GUIDE = (ROOT / "docs" / "embedding.md").read_text()
BLOCKS = re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL)
EXIT_S = 20.0

PRELUDE = """\
import asyncio, os, signal, sys, time
import trio
import shoal
from shoal import aio, blocking
from shoal.ring import Ring

signal.signal(signal.SIGINT, signal.default_int_handler)  # a test runner may have been started with it ignored
config = shoal.Config.local(name="app", bind="127.0.0.1:0", data_dir="app", key_file="seed/cluster.key",
                            join=[os.environ["SEED"]], leave_on_terminate={leaves})

def proceed():
    if os.path.exists("raise"):
        raise ValueError("a secret")
    return not os.path.exists("return")
"""
TRIO_WORK = """\
await node.joined()
print("ready", flush=True)
while proceed():
    await trio.sleep(0.02)
"""
PROGRAMS = {
    "`aio.Cluster`": """
async def main():
    async with aio.Cluster(config, is_temporary={is_temporary}) as cluster:
        await cluster.joined()
        print("ready", flush=True)
        while proceed():
            await asyncio.sleep(0.02)
asyncio.run(main())
""",
    "`blocking.Cluster`": """
with blocking.Cluster(config, is_temporary={is_temporary}) as cluster:
    cluster.joined()
    print("ready", flush=True)
    while proceed():
        time.sleep(0.02)
""",
    "`open_node`": f"""
async def main():
    async with shoal.open_node(config) as node:
{indent(TRIO_WORK, " " * 8)}
trio.run(main)
""",
    "`open_node`, [with `leave()`](#trio)": f"""
async def work():
    async with shoal.open_node(config) as node:
        try:
{indent(TRIO_WORK, " " * 12)}
        finally:
            with trio.CancelScope(shield=True):
                await node.leave(on_error=isinstance(sys.exception(), Exception))
async def main():
    async with trio.open_nursery() as nursery:
        nursery.start_soon(work)
trio.run(main)
""",
}
SIGNALS = {"Ctrl-C": signal.SIGINT, "SIGTERM": signal.SIGTERM, "`kill -9`": signal.SIGKILL}


def _read_table():
    lines = GUIDE[GUIDE.index("| The program ends by") :].partition("\n\n")[0].splitlines()
    heading, _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
    return [(row[0], name, seen) for row in rows for name, seen in zip(heading[1:], row[1:], strict=True) if seen]


class Scene:
    """A member in this process, and the programs that join it."""

    def __init__(self, directory, seed):
        self.directory = directory
        self.seed = seed
        self.processes = []

    def start(self, program, *, prefix=(), **environment):
        """Start a program, and wait for its first line."""
        (self.directory / "tmp").mkdir(exist_ok=True)
        environment |= {"SEED": self.seed.local.address, "TMPDIR": str(self.directory / "tmp"), "PYTHONUNBUFFERED": "1"}
        command = [*prefix, sys.executable, "-c", program]
        process = subprocess.Popen(
            command, cwd=self.directory, env=os.environ | environment, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        self.processes.append(process)
        assert process.stdout.readline(), process.stderr.read()
        return process

    def others(self):
        return [member for member in self.seed.members() if not member.is_local]

    def seen(self):
        """Wait until the program's member is gone, and return how, in the words of the guide."""
        wait_until("it is gone", lambda: self.others() and not any(member.is_live for member in self.others()))
        (member,) = self.others()
        explanation = self.seed.read(lambda node: node.facade.members.explain(member.name))
        history = self.seed.search_journal(member.name, kinds="member")
        assert "secret" not in f"{explanation}{history}"
        is_error = "ended with an error" in str(explanation)
        assert ("ended with an error" in str(history)) == is_error
        return f"{member.status.value} on error" if is_error else member.status.value

    @property
    def temporary_files(self):
        return list((self.directory / "tmp").iterdir())


@pytest.fixture
def scene(tmp_path):
    config = Config.local(name="seed", bind="127.0.0.1:0", data_dir=tmp_path / "seed", restart_grace=0)
    with closing(blocking.Cluster(config).start()) as seed:
        scene = Scene(tmp_path, seed)
        yield scene
        for process in scene.processes:
            process.kill()
            process.communicate()


def _program(interface, before="", *, leaves=False, is_temporary=False):
    return PRELUDE.format(leaves=leaves) + before + PROGRAMS[interface].format(is_temporary=is_temporary)


@pytest.mark.parametrize(("way", "interface", "seen"), _read_table())
def test_table_of_the_guide(scene, way, interface, seen):
    process = scene.start(_program(interface, leaves="leave_on_terminate" in way, is_temporary="is_temporary" in way))
    number = SIGNALS.get(way.partition(",")[0])
    if number is None:
        (scene.directory / ("return" if way == "Returning" else "raise")).touch()
    else:
        process.send_signal(number)

    status = process.wait(EXIT_S)
    assert scene.seen() == seen
    assert not scene.temporary_files
    if way != "Ctrl-C":  # Python reports that differently inside an exception group
        assert status == (-number if number else int(way == "An exception"))


@pytest.mark.parametrize("interface", PROGRAMS)
def test_program_keeps_its_own_handler(scene, interface):
    handler = "signal.signal(signal.SIGTERM, lambda *_: open('return', 'w').close())\n"
    process = scene.start(_program(interface, handler, leaves=True))
    process.terminate()
    assert process.wait(EXIT_S) == 0
    assert scene.seen() == ("failed" if interface == "`open_node`" else "left")


@pytest.mark.parametrize(
    "handler",
    [
        "before = signal.signal(15, lambda *arguments: before(*arguments) if callable(before) else sys.exit(0))",
        "signal.getsignal(15) == signal.SIG_DFL and signal.signal(15, lambda *_: sys.exit(0))",
    ],
)
def test_handler_that_the_program_sets_later_finds_the_default(scene, handler):
    program = _program("`blocking.Cluster`", is_temporary=True)
    process = scene.start(program.replace("cluster.joined()", f"cluster.joined(); {handler}"))
    process.terminate()
    assert process.wait(EXIT_S) == 0
    assert scene.seen() == "left"


def test_ctrl_c_in_a_task_of_the_node_reaches_the_program(scene):
    """The signal arrives while the node serves a request, in a task that a library has started."""
    interrupt = """
            def interrupt(): signal.raise_signal(signal.SIGINT); return shoal_health()
            shoal_health, node.facade.health = node.facade.health, interrupt
            print("ready")
            stream = await trio.open_tcp_stream("127.0.0.1", int(node.http_url.rpartition(":")[2]))
            await stream.send_all(b"GET /readyz HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
"""
    program = _program("`open_node`, [with `leave()`](#trio)").replace('print("ready", flush=True)\n', interrupt)
    program = program.replace("open_node(config)", 'open_node(config.replace(http="127.0.0.1:0"), serve_http=True)')
    assert "KeyboardInterrupt" in scene.start(program).communicate(timeout=EXIT_S)[1]
    assert scene.seen() == "left"


def test_trio_program_never_sees_the_list_that_its_leave_on_sigterm_empties(scene):
    work = "assert Ring(node).members(); await trio.lowlevel.checkpoint()"
    process = scene.start(_program("`open_node`", leaves=True).replace("await trio.sleep(0.02)", work))
    process.terminate()
    assert (process.communicate(timeout=EXIT_S)[1], process.returncode) == ("", -signal.SIGTERM)
    assert scene.seen() == "left"


@pytest.mark.parametrize(
    ("end", "seen"),
    [("pass", "left"), ("sys.exit(0)", "left"), ("raise KeyboardInterrupt", "left"), ("1 / 0", "left on error")],
)
def test_cluster_that_is_never_closed_leaves_at_exit(scene, end, seen):
    start = "cluster = blocking.Cluster(config).start()\ncluster.joined()\nprint('ready')\n"
    scene.start(PRELUDE.format(leaves=False) + start + end).wait(EXIT_S)
    assert scene.seen() == seen


def test_all_trio_nodes_of_a_process_leave_without_disturbing_their_watchers(scene):
    program = """
async def work(name):
    async with shoal.open_node(config.replace(name=name, data_dir=name)) as node:
        await node.wait(members=3)
        ring = Ring(node)
        changes = ring.watch()
        if name == "a":
            print("ready")
        async for _ in changes:
            ring.owner("key")
async def main():
    async with trio.open_nursery() as nursery:
        nursery.start_soon(work, "a")
        nursery.start_soon(work, "b")
trio.run(main)
"""
    process = scene.start(PRELUDE.format(leaves=True) + program)
    scene.seed.wait(members=3)
    process.terminate()
    assert (process.communicate(timeout=EXIT_S)[1], process.returncode) == ("", -signal.SIGTERM)
    wait_until("both have left", lambda: [member.status for member in scene.others()] == ["left", "left"])


def test_sigterm_ends_a_trio_program_that_blocks_its_loop(scene):
    program = _program("`open_node`", leaves=True).replace("await trio.sleep(0.02)", "time.sleep(600)")
    process = scene.start(program)
    process.terminate()
    assert process.wait(EXIT_S) == -signal.SIGTERM


def test_first_process_of_a_container_leaves_and_exits(scene):
    unshare = ("unshare", "--pid", "--fork", "--kill-child")
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("cannot create a PID namespace")
    program = _program("`blocking.Cluster`", is_temporary=True).replace("time.sleep(0.02)", "signal.raise_signal(15)")
    assert scene.start(program, prefix=unshare).wait(EXIT_S) == 128 + signal.SIGTERM
    assert scene.seen() == "left"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("mark", ["def is_mine", "shoal.open_node(config)"])
def test_long_running_examples_of_the_guide_leave(scene, mark, number):
    (program,) = (block for block in BLOCKS if mark in block)
    token = scene.seed.ask(lambda node: node.join_tokens.create())[0]
    program = program.replace("0.0.0.0", "127.0.0.1").replace('name="n4"', 'name="n4", join_token=TOKEN')
    prelude = f"import signal; signal.signal(signal.SIGINT, signal.default_int_handler); TOKEN = {token!r}\n"
    shutil.copy(scene.directory / "seed" / "cluster.key", scene.directory)
    process = scene.start(prelude + program, SEEDS=scene.seed.local.address)
    scene.seed.wait(members=2)
    process.send_signal(number)
    process.wait(EXIT_S)
    assert scene.seen() == "left"
    assert not scene.temporary_files


APP = """
import uvicorn
async def app(scope, receive, send):
    await receive()
    await send({"type": "lifespan.startup.complete"})
    print("ready")
    await receive()
    await send({"type": "lifespan.shutdown.complete"})
"""


@pytest.mark.parametrize(
    "run",
    [
        "with blocking.Cluster(config, is_temporary=True) as cluster: cluster.joined(); uvicorn.run(app, port=0)",
        "blocking.Cluster(config, is_temporary=True).start().joined()",
    ],
    ids=["in a block", "at import time"],
)
def test_temporary_node_leaves_after_uvicorn_has_handled_sigterm(scene, run):
    (scene.directory / "served.py").write_text(PRELUDE.format(leaves=False) + APP + run)
    command = "import uvicorn; uvicorn.main(['served:app', '--port', '0'])"
    process = scene.start("import served" if "with" in run else command)
    process.terminate()
    assert process.wait(EXIT_S) == -signal.SIGTERM
    assert scene.seen() == "left"
    assert not scene.temporary_files


def test_child_that_is_terminated_right_after_the_fork_does_not_act_for_its_parent(scene):
    early_signal = "import os, signal; os.register_at_fork(after_in_child=lambda: signal.raise_signal(15))\n"
    fork = "cluster.joined(); child = os.fork(); child or os._exit(0); assert os.waitpid(child, 0)[1] == 15"
    program = _program("`blocking.Cluster`", is_temporary=True).replace("cluster.joined()", fork)
    scene.start(early_signal + program)
    assert len(scene.temporary_files) == 1
