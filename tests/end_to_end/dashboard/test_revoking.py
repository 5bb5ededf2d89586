"""Revoking and reinstating members in the dashboard, and links to members that are gone."""

import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import run_shoal
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, enter, expect, sign_in
from tests.support.browser import CHROMIUM, Page
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

NOTICE = "#details .notices strong"
ACTIONS = "#details .actions button"
REVOKED = "#access tbody a"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three agents without an operator key."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 3) as running:
        yield running


def shown_commands(page: Page) -> list[str]:
    """Return the commands in the dialog, and close it."""
    page.wait("document.querySelector('#change .command')?.checkVisibility()")
    commands: list[str] = page.evaluate(
        "[...document.querySelectorAll('#change .command')].map((one) => one.innerText)"
    )
    click(page, "#change button")
    return commands


def paste(cluster: Cluster, command: str) -> None:
    """Run a command in a shell in which `shoal` finds the first agent."""
    shoal = shlex.quote(str(Path(sys.executable).with_name("shoal")))
    environ = child_environ() | {"SHOAL_DATA_DIR": str(cluster.seed.data_dir)}
    done = subprocess.run(
        ["sh", "-c", f"exec {shoal} {command.removeprefix('shoal ')}"],
        cwd=cluster.directory, env=environ, input="", capture_output=True, text=True, timeout=90, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr


def confirm(page: Page, name: str) -> None:
    enter(page, "typed", name)
    click(page, "#change form button")


def test_revoke_and_reinstate(page: Page, cluster: Cluster) -> None:
    page.open(f"{cluster.seed.url}/ui/#members/n2")
    click(page, ACTIONS)
    confirm(page, "n2")
    sign_in(page, cluster.seed.token)
    expect(page, f"#details h2, {NOTICE}, {ACTIONS}", ["n2", "Revoked", "Reinstate…"])
    click(page, "#tab-access")
    expect(page, REVOKED, ["n2"])
    click(page, "#access tr:has(a) button")
    confirm(page, "n2")
    (invite,) = shown_commands(page)
    expect(page, REVOKED, [])
    paste(cluster, invite)
    wait_until("n2 is back", lambda: cluster.seed.sees("n2", "alive"))


def test_link_to_a_removed_member(page: Page, cluster: Cluster) -> None:
    gone = cluster.agent("n3")
    gone.kill()
    wait_until("n3 has failed", lambda: cluster.seed.sees("n3", "failed"))
    assert cluster.seed.shoal("force-leave", "n3", "--prune").returncode == 0
    for wanted, shown in [("n3", ["n3", "Removed"]), ("n9", ["n9", "Not found"]), (gone.id, ["n3", "Removed"])]:
        page.open(f"{cluster.seed.url}/ui/#members/{wanted}")
        expect(page, f"#details h2, {NOTICE}", shown)
    assert gone.gossip in page.evaluate("document.getElementById('details').innerText")


def test_operator_key_commands_work_when_pasted(page: Page, tmp_path: Path) -> None:
    """The session is read-only, and is never asked for an admin token."""
    assert run_shoal("init", str(tmp_path)).returncode == 0
    with running_cluster(tmp_path, 3, "--config", str(tmp_path / "shoal.toml")) as cluster:
        seed = cluster.seed

        def open_revocation(name: str) -> list[str]:
            page.evaluate(f"location.hash = 'members/{name}'")
            expect(page, f"#details h2, {ACTIONS}", [name, "Revoke…"])
            click(page, ACTIONS)
            return shown_commands(page)

        def keys() -> list[str]:
            return [key["id"] for key in seed.get("/v1/cluster/keys")["keys"]]

        page.open(seed.shoal("ui").stdout.strip())
        expect(page, "#verdict", ["healthy"])
        first_keys = keys()
        paste(cluster, open_revocation("n2")[0])
        expect(page, NOTICE, ["Revoked"])
        click(page, ACTIONS)
        for command in shown_commands(page):
            paste(cluster, command)
        wait_until("n2 is back", lambda: seed.sees("n2", "alive"))
        assert keys() == first_keys

        paste(cluster, open_revocation("n3")[1])
        second_keys = keys()
        assert second_keys != first_keys
        click(page, "#tab-access")
        expect(page, f"{REVOKED}, #access tbody td:nth-child(4)", ["n3", "the operator key"])
        page.evaluate(
            "[...document.querySelectorAll('#access button')].find((one) => /^Rotate/.test(one.innerText)).click()"
        )
        (rotate,) = shown_commands(page)
        paste(cluster, rotate)
        assert keys() != second_keys
        assert not page.evaluate("document.getElementById('login').open")


def test_rotation_shows_what_the_command_prints(page: Page, tmp_path: Path) -> None:
    """The replacement of a revoked host joins before the rotation, and so does not get the key."""
    with running_cluster(tmp_path, 2) as cluster:
        seed = cluster.seed
        assert seed.shoal("peers", "delete", cluster.agent("n2").id, "--keep-key").returncode == 0
        cluster.spawn().wait_listening()
        wait_until("n3 has joined", lambda: seed.sees("n3", "alive"))
        page.open(f"{seed.url}/ui/#security")
        click(page, "#access .part > p > button")
        confirm(page, page.evaluate("document.querySelector('#change label code').innerText"))
        sign_in(page, seed.token)
        page.wait("!!document.querySelector('#change li')")
        shown = page.evaluate("[...document.querySelectorAll('#change li')].map((one) => one.innerText)")
        (first_key,) = seed.get("/v1/cluster/keys")["keys"]
        assert any(line.endswith(": n3") for line in shown)

        printed = seed.shoal("keys", "rotate").stdout
        (second_key,) = seed.get("/v1/cluster/keys")["keys"]
        expected = printed.replace(second_key["id"], first_key["id"]).replace("`", "").splitlines()
        assert [shown[0], shown[-1]] == [expected[0], expected[-1]]
