"""The key file passes on the operator key and the need for TLS. `shoal config` predicts each start."""

import json

import pytest
import trio
from click.testing import CliRunner

import shoal
from shoal.cli.root import shoal as command
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.config.load import load_config
from shoal.node.startup import bring_up, open_node
from shoal.node.storage.key_file import read_signing_key, write_key_file, write_signing_key
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.signing_key import format_public_key
from shoal.protocol.swim.keys.key_file import encode_key_file, parse_key_file

pytestmark = pytest.mark.slow

OPEN = "0.0.0.0:0"
"""Never bound: only the agent opens listeners, after `bring_up`."""


class Site:
    """The files of `shoal init`, and hosts that are configured through variables, as containers are."""

    def __init__(self, directory, *flags):
        self.directory = directory
        assert CliRunner().invoke(command, ["init", str(directory / "prod"), *flags]).exit_code == 0
        self.key_file = directory / "prod/cluster.key"
        self.ca = directory / "prod/ca.pem"
        self.operator_key = format_public_key(read_signing_key(directory / "prod/operator.key").public_key)

    def environ(self, name, settings):
        defaults = {"name": name, "data_dir": self.directory / name, "bind": "127.0.0.1:0", "http": "127.0.0.1:0"}
        defaults |= {"key_file": self.key_file, "acl": "true", "profile": "local"}
        return {f"SHOAL_{key.upper()}": str(value) for key, value in (defaults | settings).items() if value is not None}

    def config(self, name="n1", **settings):
        return load_config({}, self.environ(name, settings))

    async def predict(self, name, settings, *words):
        environ = self.environ(name, settings)
        return await trio.to_thread.run_sync(lambda: CliRunner().invoke(command, ["config", *words], env=environ))

    async def start(self, name="n1", **settings):
        """Start and stop a node, and return its operator key."""
        checked = await self.predict(name, settings, "check")
        assert checked.exit_code == 0, checked.output
        shown = json.loads((await self.predict(name, settings, "show", "--json")).stdout)
        config = self.config(name, **settings)
        async with bring_up(config) as node:
            used = node.config.revocation_operator_key
            assert node.inherit(config).revocation_operator_key == used  # so a reload asks for no restart
        assert shown["settings"]["revocation_operator_key"]["value"] == used
        return used

    async def refusal(self, name="n1", **settings):
        checked = await self.predict(name, settings, "check")
        with pytest.raises(InvalidRequest) as raised:
            async with bring_up(self.config(name, **settings)):
                pass
        assert checked.exit_code != 0
        assert str(raised.value) in checked.output
        return str(raised.value)

    def copy_of(self, name):
        return self.directory / name / "cluster.key"

    def bare_key_file(self):
        """Return the key file as 0.12.0 wrote it."""
        bare = self.directory / "bare.key"
        bare.touch(0o600)
        bare.write_text("# This cluster uses ACLs.\n" + encode_key_file(parse_key_file(self.key_file.read_text())))
        return bare

    def new_operator_key(self):
        return format_public_key(write_signing_key(self.directory / "new-operator.key").public_key)

    def lose_database(self, name):
        for file in (self.directory / name).glob("state.db*"):
            file.unlink()


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path, "--tls")


async def test_operator_key_is_taken_and_outlasts_the_key_file(site):
    assert await site.start() == site.operator_key
    assert await site.start(key_file=site.bare_key_file()) == site.operator_key
    assert await site.start(key_file=None) == site.operator_key
    site.lose_database("n1")
    assert await site.start(key_file=None) == site.operator_key
    assert await site.start("n2", key_file=site.copy_of("n1"), cluster_tokens="true") == site.operator_key


async def test_embedded_node_needs_a_signature_for_a_key_change(site):
    async with shoal.open_node(site.config(acl=None)) as node:
        with pytest.raises(OperatorKeyRequired):
            await node.facade.keys.add(None)


async def test_old_key_file_does_not_bring_back_a_replaced_operator_key(site):
    await site.start()
    new = site.new_operator_key()
    assert await site.start(revocation_operator_key=new) == new
    assert await site.start() == new
    site.lose_database("n1")
    assert await site.start() == new
    assert await site.start("n2", key_file=site.copy_of("n1")) == new


async def test_node_that_began_with_an_outdated_key_file_takes_the_operator_key_of_a_later_one(site):
    await site.start("late")
    async with open_node(site.config(key_file=site.bare_key_file())) as node:
        await node.keyring.use(await node.keyring.add(None), force=True)
    new = site.new_operator_key()
    await site.start(revocation_operator_key=new)
    assert await site.start("late", key_file=site.copy_of("n1")) == new
    assert await site.start("late") == new


async def test_operator_key_that_was_only_configured_can_be_removed(site):
    bare = site.bare_key_file()
    assert await site.start(key_file=bare, revocation_operator_key=site.operator_key)
    assert await site.start(key_file=bare) is None
    assert await site.start("n2", key_file=site.copy_of("n1")) is None


async def test_lone_node_leaves_the_requirements_with_its_former_cluster(site):
    await site.start()
    write_key_file(other := site.directory / "other.key")
    assert await site.start(key_file=other, http=OPEN) is None
    assert await site.start("n2", key_file=site.copy_of("n1"), http=OPEN) is None


@pytest.mark.parametrize("damage", ["{old}x", "", "{old}\n# This cluster's operator key is {new}"])
async def test_damaged_operator_key_is_an_error(site, damage):
    damaged = damage.format(old=site.operator_key, new=site.new_operator_key())
    site.key_file.write_text(site.key_file.read_text().replace(site.operator_key, damaged))
    assert str(site.key_file) in await site.refusal()
    assert not (site.directory / "n1").exists()


@pytest.mark.parametrize("listener", ["http", "consul_http"])
async def test_new_node_without_tls_stays_on_loopback(site, listener):
    assert "http_tls_ca" in await site.refusal(**{listener: OPEN})
    assert not (site.directory / "n1").exists()
    await site.start()
    await site.refusal(key_file=None, **{listener: OPEN})
    await site.start(http_allow_open="true", **{listener: OPEN})
    await site.start(http_tls_ca=site.ca, **{listener: OPEN})
    await site.refusal("n2", key_file=site.copy_of("n1"), **{listener: OPEN})


async def test_cluster_can_give_up_its_ca(site):
    async def has_ca(**settings):
        async with shoal.open_node(site.config(**settings)) as node:
            return node.facade.keys.cluster_has_ca  # while it has one, Prometheus gets no agent without TLS

    await site.start(http_tls_ca=site.ca)
    assert await has_ca(http_allow_open="true")
    await site.refusal(http=OPEN)
    site.key_file.write_text(site.key_file.read_text().replace("# This cluster uses TLS.\n", ""))
    assert await has_ca()
    assert not await has_ca(http_allow_open="true")
    await site.start("n2", key_file=site.copy_of("n1"), http=OPEN)


async def test_own_certificate_meets_the_requirement_and_imposes_none(site):
    own = {"http_tls_cert": site.ca, "http_tls_key": site.ca.with_name("ca.key"), "http": OPEN}
    await site.start(**own)
    await site.start("pod1", key_file=site.bare_key_file(), **own)
    await site.start("pod2", key_file=site.copy_of("pod1"), http=OPEN)


async def test_cluster_without_a_ca_does_not_require_tls(tmp_path):
    site = Site(tmp_path)
    assert await site.start(http=OPEN) == site.operator_key


async def test_host_that_has_joined_still_starts_and_learns_from_a_newer_key_file(site):
    assert await site.start(key_file=site.bare_key_file(), http=OPEN) is None
    for _ in range(2):
        assert await site.start(http=OPEN) == site.operator_key
    await site.refusal("n2", key_file=site.copy_of("n1"), http=OPEN)


async def test_upgraded_member_passes_its_settings_on_after_a_key_change(site):
    settings = {"http_tls_ca": site.ca, "revocation_operator_key": site.operator_key}
    async with bring_up(site.config(key_file=site.bare_key_file(), **settings)) as node:
        site.copy_of("n1").unlink()
        await node._state.save_keyring(node._state.keyring)  # as a key change does
    await site.refusal("n2", key_file=site.copy_of("n1"), http=OPEN)
    assert await site.start("n2", key_file=site.copy_of("n1")) == site.operator_key


async def test_join_token_supplies_the_ca_that_a_key_file_asks_for(site):
    async with open_node(site.config(http_tls_ca=site.ca)) as issuer:
        token, _ = await issuer.join_tokens.create()
        assert await site.start("n2", join_token=token, http=OPEN) == site.operator_key
    await site.refusal("n3", key_file=site.copy_of("n2"), http=OPEN)


async def test_issuer_without_tls_does_not_pass_its_open_listener_on(site):
    async with open_node(site.config(http="0.0.0.0:4646", http_allow_open="true")) as issuer:
        token, _ = await issuer.join_tokens.create()
        async with bring_up(site.config("n2", key_file=None, join_token=token, http=None)) as node:
            assert node.config.http.host == "127.0.0.1"
    await site.refusal("n2", key_file=None, http=OPEN)


async def test_embedded_node_needs_tls_only_to_serve_other_hosts(site):
    config = site.config(http="192.0.2.1:0")  # no host has this address, so a wrong start binds nothing
    async with shoal.open_node(config):
        pass
    with pytest.raises(shoal.ConfigError, match="without TLS"):
        async with shoal.open_node(config, serve_http=True):
            pass
