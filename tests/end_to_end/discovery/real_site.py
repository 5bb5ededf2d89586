"""Real agents on loopback, monitored by Prometheus and Alertmanager with the files of `shoal config monitoring`."""

import json
import signal
import sys
import time
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from pathlib import Path

import trio

from shoal.monitoring.files import ALERTMANAGER, ALERTMANAGER_ADDRESS, PROMETHEUS, TOKEN
from shoal.monitoring.next_steps import TOKEN_OPTIONS
from shoal.node.storage.key_file import write_signing_key
from shoal.protocol.license.signing_key import format_public_key
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_address, free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.scrapers import running_scraper
from tests.shoal.monitoring.alertmanager import fill_in_receivers, running_alertmanager
from tests.shoal.monitoring.site import Site
from tests.support.http import request
from tests.support.polling import wait_until
from tests.support.programs import run

SETTLE_S = 90
"""Until every target has been scraped with the script's services, at the longest interval."""
APP = """
import sys, time
from shoal import Config, blocking

directory, bind, seed, service = sys.argv[1:]
files = {"data_dir": f"{directory}/app", "key_file": f"{directory}/cluster.key"}
config = Config.lan(name="app", bind=bind, join=[seed], **files)
with blocking.Cluster(config) as cluster:
    cluster.joined(timeout=30)
    cluster.register(service, 8080)
    time.sleep(3)
    raise RuntimeError("the app has a bug")
"""


class RealSite(Site):
    """`start` starts the programs, and `stack` ends them."""

    def __init__(self, directory: Path, interval_s: int, stack: ExitStack) -> None:
        self.began_at = 0.0
        """On the monotonic clock."""
        self._files = directory / "monitoring"
        self._interval_s = interval_s
        self._stack = stack
        self._cluster = Cluster(directory, ("--profile", "lan", "--offer-metrics"))
        stack.callback(self._cluster.take_down)
        self._operator_key = directory / "operator.key"
        self._prometheus = stack.enter_context(ExitStack())
        self._port = free_port()

    def start(self, datacenters: tuple[str, ...], receiver_url: str) -> None:
        public_key = format_public_key(write_signing_key(self._operator_key).public_key)
        security = ("--acl", "--cluster-tokens", "--revocation-operator-key", public_key)
        for number, datacenter in enumerate(datacenters, 1):
            agent = self._cluster.make(f"n{number}", "--datacenter", datacenter, *security)
            agent.start(join=[self._cluster.seed.bind] if number > 1 else [])
        self._cluster.wait_all_alive()
        self._write_files(receiver_url)
        self._start_prometheus()

    def _write_files(self, receiver_url: str) -> None:
        """Besides the receivers, only Alertmanager's port and the scrape interval differ from the command's output."""
        seed = self._cluster.seed

        def lists_every_agent() -> bool:
            reply = seed.ask("GET", "/v1/cluster/targets")
            return reply.status == 200 and len(json.loads(reply.body)) == len(self._cluster.agents)

        wait_until("the seed lists every agent", lists_every_agent)
        written = seed.shoal("config", "monitoring", str(self._files))
        assert written.returncode == 0, written.stderr
        signed = ("--cluster", "--operator-key", str(self._operator_key))
        created = seed.shoal("token", "create", *signed, *TOKEN_OPTIONS.split())
        assert created.returncode == 0, created.stderr
        (self._files / TOKEN).write_text(created.stdout)

        routing = self._files / ALERTMANAGER
        routing.write_text(fill_in_receivers(routing.read_text(), receiver_url))
        alertmanager = self._stack.enter_context(running_alertmanager(routing))
        config = self._files / PROMETHEUS
        text = config.read_text().replace(ALERTMANAGER_ADDRESS, alertmanager)
        config.write_text(text.replace("scrape_interval: 15s", f"scrape_interval: {self._interval_s}s"))

    def _start_prometheus(self) -> None:
        command = [
            find_program("prometheus"),
            f"--config.file={PROMETHEUS}",
            "--storage.tsdb.path=data",
            f"--web.listen-address=127.0.0.1:{self._port}",
        ]
        self._targets = self._prometheus.enter_context(running_scraper(command, self._files, self._port))

    def rule_errors(self) -> list[str]:
        groups = request(self._port, "GET", "/api/v1/rules").json()["data"]["groups"]
        return [rule["name"] for group in groups for rule in group["rules"] if rule["health"] != "ok"]

    async def begin(self):
        await trio.sleep(SETTLE_S)
        assert [target["health"] for target in self._targets()] == ["up"] * len(self._cluster.agents)
        self.began_at = time.monotonic()

    async def until_scrape(self, host, ahead_s):
        (target,) = (one for one in self._targets() if one["labels"]["node"] == host)
        scraped_at = datetime.fromisoformat(target["lastScrape"]).timestamp()
        await trio.sleep((scraped_at - ahead_s - time.time()) % self._interval_s)

    async def call(self, host, method, path, body=None):
        reply = await trio.to_thread.run_sync(self._cluster.agent(host).ask, method, path, None, body)
        assert reply.status == 200, reply.body

    async def kill(self, *hosts):
        for host in hosts:
            self._cluster.agent(host).send_signal(signal.SIGKILL)

    async def leave(self, host):
        await self._end(host, signal.SIGINT)

    async def restart(self, host, down_s):
        await self._end(host, signal.SIGTERM)
        await trio.sleep(down_s)
        self._cluster.agent(host).start()

    async def _end(self, host, number):
        agent = self._cluster.agent(host)
        agent.send_signal(number)
        await trio.to_thread.run_sync(agent.wait_end)

    async def crash_embedded_app(self, service):
        arguments = (self._cluster.directory, free_address(), self._cluster.seed.bind, service)
        app = await trio.to_thread.run_sync(partial(run, sys.executable, "-c", APP, *arguments))
        assert "the app has a bug" in app.stderr

    async def restart_prometheus_with_revoked_token(self):
        seed = self._cluster.seed
        (token,) = (one for one in seed.get("/v1/cluster/tokens")["tokens"] if one["name"] == "prometheus")
        await self.call(seed.name, "DELETE", f"/v1/cluster/tokens/{token['id']}")
        self._prometheus.close()
        await trio.to_thread.run_sync(self._start_prometheus)
