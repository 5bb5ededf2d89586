"""A key in a check's path or headers stays out of its output, and ordinary text stays readable."""

import sys
from base64 import b64encode

import pytest

from shoal import Config, open_node
from shoal.node.services.checks.http import check_http
from shoal.node.services.checks.runner import perform
from shoal.node.services.checks.script import check_script
from shoal.node.services.checks.secrets import secrets_of
from shoal.protocol.catalog.service import Service
from tests.api.http_client import fetch_consul
from tests.api.memory_node import MemoryNode
from tests.node.services.checks.sample import answer_with, definition, serving
from tests.support.polling import until

KEY = "9fK2mQ7xLp0aZr4T"
BASIC = b64encode(b"monitor:s3cret!").decode()


async def output_of(path, page, headers=()):
    """Return the output of a check whose service rejects it with a page, without the address."""
    async with serving(answer_with(f"HTTP/1.1 401 Unauthorized\r\n\r\n{page}".encode())) as server:
        result = await check_http(definition(http=server.url(path), headers=tuple((n, (v,)) for n, v in headers)))
    return result.output.removeprefix(f"HTTP GET {server.url('')}")


@pytest.mark.parametrize(
    ("path", "key"),
    [
        ("/{}/health", KEY),
        ("/ping/{}", "123e4567-e89b-12d3-a456-426614174000"),
        ("/v3/{}", "d41d8cd98f00b204e9800998ecf8427e"),
        ("/{}/status", "bot123456:ABC-DEF1234ghIkl-zyx57W2v1u123ew11"),
        ("/ping/{}", "x7Kq9ZpL2m"),
        ("/api/{}", "KqTzWmRvXa"),
        ("/ping/{}", "qwhdkzmvnrtp"),
        ("/auth/{}/up", "abc123"),
        ("/up;{}", KEY),
        ("/ping/{}", "sesame"),
        ("/{}/health", "correct-horse-battery-staple"),
        ("/{}/health", "health-of-my-cat"),
        ("/ping/{}", "kofamitesuna"),
        ("/ping/{}", "4711"),
        ("/ping/{}", "%E3%83%98%E3%83%AB%E3%82%B9"),
    ],
)
async def test_key_in_the_path_is_masked(path, key):
    shown = path.format("***")
    output = await output_of(path.format(key), f"Cannot GET {path.format(key)}: bad {key}")
    assert output == f"{shown}: 401 Unauthorized Output: Cannot GET {shown}: bad ***"


@pytest.mark.parametrize(
    "path",
    [
        *("/health", "/api/v1/status", "/_cluster/health", "/-/healthy", "/actuator/health/readiness"),
        *("/primary", "/replica", "/master", "/leader", "/standby-leader", "/read-only", "/read-write"),
        *("/healthcheck.php", "/Health-Check", "/auth/health/", "/__heartbeat__"),
    ],
)
async def test_ordinary_path_is_shown(path):
    assert await output_of(path, path) == f"{path}: 401 Unauthorized Output: {path}"


@pytest.mark.parametrize("key", ["a", "1", "ok"])
@pytest.mark.parametrize("path", ["/{}", "/ping/{}", "/{}/up"])
async def test_short_segment_is_masked_only_in_a_quoted_path(path, key):
    ordinary = '<a href="/about">a 1 ok</a> n/a HTTP/1.1 1/1 ok/ok {"status":"ok"} /1.html /okay http://a/'

    def page(segment):
        quoted = path.format(segment)
        return " ".join((ordinary, f"GET {quoted}.", quoted.replace("/", "\\/"), quoted.replace("/", "%2F")))

    assert (
        await output_of(path.format(key), page(key)) == f"{path.format('***')}: 401 Unauthorized Output: {page('***')}"
    )


async def test_segment_is_not_masked_inside_a_word():
    assert await output_of("/test", "the latest tests") == "/***: 401 Unauthorized Output: the latest tests"


def test_segment_that_names_the_host_leaves_the_host_readable():
    secrets = secrets_of(definition(http="http://orders.internal:8080/orders/8080"))
    assert secrets.mask("http://orders.internal:8080/orders/8080") == "http://orders.internal:8080/***/***"


async def test_name_and_id_of_the_service_are_shown():
    program = (sys.executable, "-Sc", "import sys; print(sys.argv[1])")
    async with serving(answer_with(b"HTTP/1.1 200 OK\r\n\r\nOrders orders-1 sesame")) as server:
        url, shown = server.url("/Orders/orders-1/sesame"), server.url("/Orders/orders-1/***")
        fetched = await perform(definition(http=url, service_id="orders-1"), service_name="orders")
    assert fetched.output == f"HTTP GET {shown}: 200 OK Output: Orders orders-1 ***"
    printed = await perform(definition(args=(*program, url), service_id="orders-1"), service_name="orders")
    assert printed.output == f"{shown}\n"


@pytest.mark.parametrize("key", [KEY, "correct-horse-"])
@pytest.mark.parametrize("method", ["GET", "A B"])
async def test_error_has_no_part_of_the_key(method, key, closed_address):
    for padding in range(0, 80, 8):  # errors shorten what they quote
        result = await check_http(definition(http=f"http://{closed_address}{'/a' * padding}/{key * 2}", method=method))
        assert key[:4] not in result.output + result.reason


@pytest.mark.parametrize(
    "response",
    [
        "GET /ping/{key} HTTP/1.1\r\n",
        "HTTP/1.1 302 Found\r\nLocation: http://{to}/ping/{key}\r\n\r\n",
        "HTTP/1.1 302 Found\r\nLocation: http://{to}/{key}/%zz\r\n\r\n",
    ],
    ids=["echo server", "redirect", "bad redirect"],
)
async def test_path_that_a_server_sends_is_masked(response, closed_address):
    async with serving(answer_with(response.format(key="open-sesame", to=closed_address).encode())) as server:
        result = await check_http(definition(http=server.url("/health")))
    assert "/***" in result.output
    assert "sesame" not in result.output + result.reason


@pytest.mark.parametrize("field", ["args", "tcp"])
async def test_url_in_the_wrong_place_is_masked(field, closed_address):
    url = f"http://{closed_address}/ping/sesame"
    result = await perform(definition(args=(f"curl {url}",)) if field == "args" else definition(tcp=url))
    assert "/ping/***" in result.output
    assert "sesame" not in result.output + result.reason


@pytest.mark.parametrize(
    ("name", "value", "page", "shown"),
    [
        ("Authorization", f"Bearer {KEY}", f"bad header: Bearer {KEY}", "bad header: Bearer ***"),
        ("authorization", "s3cret", "bad s3cret", "bad ***"),
        ("Authorization", f"Basic {BASIC}", f"{BASIC} is monitor:s3cret!", "*** is monitor:***"),
        ("Proxy-Authorization", "basic bWU6eHk=", r"me:xy bWU6eHk\u003d", r"*** ***\u003d"),
        ("Authorization", f'Token token="{KEY}", realm="ops"', f"{KEY} in ops", "*** in ops"),
        ("X-Api-Key", "horse", "bad key horse, a%3Ahorse", "bad key ***, a%3A***"),
        ("X-Api-Key", 'a"b"c', r'{"key":"a\"b\"c"}', '{"key":"***"}'),
        ("Cookie", "theme=dark; sid=a1b2c3", "dark a1b2c3", "dark ***"),
        ("X-Tenant", KEY, KEY, "***"),
        ("X-Token", KEY, KEY + "." * 4_090, "***" + "." * 4_090),
    ],
    ids=lambda text: text[:16],
)
async def test_quoted_header_is_masked(name, value, page, shown):
    assert await output_of("/", page, [(name, value)]) == f"/: 401 Unauthorized Output: {shown}"


async def test_ordinary_words_and_headers_are_shown():
    ordinary = [
        ("Accept", "application/vnd.spring-boot.actuator.v3+json"),
        ("Host", "web-7d9f8c6b5d-x2k4q.internal"),
        ("Cache-Control", "max-age=3600"),
        ("X-Auth-User", "admin"),
        ("X-Bypass-Cache", "true"),
        ("X-Service", "payment-gateway"),
    ]
    page = "Bearer needed, the latest tests passed " + " ".join(value for _, value in ordinary)
    output = await output_of("/", page, [("Authorization", "Bearer test"), *ordinary])
    assert output == f"/: 401 Unauthorized Output: {page}"


async def test_program_that_quotes_its_arguments_is_masked():
    program = (sys.executable, "-Sc", "import sys; print(*sys.argv[1:])")
    arguments = ("-H", "Authorization: Bearer s3cret", f"https://db/{KEY}/health")
    result = await check_script(definition(args=(*program, *arguments)))
    assert result.output == "-H Authorization: Bearer *** https://db/***/health\n"


@pytest.mark.parametrize(
    ("command", "output", "shown"),
    [
        ("curl -fsSH 'Authorization: Bearer s3cret' db", "bad Bearer s3cret", "bad Bearer ***"),
        ("curl -vu monitor:s3cret! db", f"Basic {BASIC} is s3cret!", "Basic *** is ***"),
        ("curl --user='monitor:s3cret!' db", f"Basic {BASIC}", "Basic ***"),
        ("curl https://horse@db/", "bad key horse", "bad key ***"),
        ("psql postgresql://postgres:s3cret@db/orders", "postgres has no s3cret", "postgres has no ***"),
        ("psql postgresql://postgres@db/orders", 'role "postgres" does not exist', None),
        ("rsync rsync://backup@db/x", "backup is 3 days old", None),
        ("curl -v localhost:8080/ping/sesame", "> GET /ping/sesame HTTP/1.1", "> GET /ping/*** HTTP/1.1"),
        ("wget 'db.internal/sesame'", "http://db.internal/sesame", "http://db.internal/***"),
        ("test $(curl http://db/sesame)", "Cannot GET /sesame", "Cannot GET /***"),
        ("curl http://db/sesame|grep up", "Cannot GET /sesame", "Cannot GET /***"),
        ("curl -H 'Accept: application/json' -o /tmp/page db", "invalid json in /tmp/page", None),
        ("docker run -u 1000:1000 probe", "1000 files", None),
    ],
)
def test_command_line_names_its_secrets(command, output, shown):
    assert secrets_of(definition(args=("sh", "-c", command))).mask(output) == (shown or output)


async def test_output_of_an_external_check_is_masked():
    view = MemoryNode(1)
    url = f"http://db/{KEY}/health"
    how = {"HTTP": url, "Header": {"Authorization": ["Bearer s3cret"]}}
    check = {"Name": "up", "Definition": how, "Output": f"HTTP GET {url}: 401 Output: s3cret"}
    await fetch_consul(view, "PUT", "/v1/catalog/register", {"Node": "db", "Address": "192.0.2.1", "Check": check})
    (listed,) = (await fetch_consul(view, "GET", "/v1/health/node/db")).json
    assert listed["Output"] == "HTTP GET http://db/***/health: 401 Output: ***"
    assert listed["Definition"]["HTTP"] == url


async def test_external_check_shows_only_its_service_in_a_path():
    view = MemoryNode(1)
    url = "http://db/orders/orders-1/sesame"
    check = {"Name": "up", "ServiceID": "orders-1", "Definition": {"HTTP": url}, "Output": f"HTTP GET {url}: 401"}
    node = {"Node": "db", "Address": "192.0.2.1", "Check": check}
    for request in (node | {"Service": {"ID": "orders-1", "Service": "orders"}}, node):
        await fetch_consul(view, "PUT", "/v1/catalog/register", request)
        (listed,) = (await fetch_consul(view, "GET", "/v1/health/node/db")).json
        assert listed["Output"] == "HTTP GET http://db/orders/orders-1/***: 401"


@pytest.mark.slow
async def test_node_gives_a_check_the_name_of_its_service(tmp_path, closed_address):
    async with open_node(Config.lan(name="owner", bind="127.0.0.1:0", data_dir=tmp_path / "owner")) as node:
        check = definition(http=f"http://{closed_address}/orders/orders-1/sesame", interval_s=1.0)
        await node.services.register_service(Service(id="orders-1", name="orders"), [check])
        await until(lambda: node.services.check("c").output)
        assert f'"http://{closed_address}/orders/orders-1/***"' in node.services.check("c").output
