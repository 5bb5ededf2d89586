"""A check's output masks the evident secrets of a URL that its definition does not have."""

import pytest

from shoal.node.services.checks.script import check_script
from shoal.node.services.checks.secrets import mask_output
from tests.node.services.checks import sample


async def _print_url(monkeypatch, url, **fields):
    monkeypatch.setenv("DATABASE_URL", url)
    definition = sample.definition(args=("sh", "-c", 'printf %s "cannot reach $DATABASE_URL"'), **fields)
    return (await check_script(definition)).output


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("postgres://app:hunter2@db/orders", "postgres://app:***@db/orders"),
        ("redis://:p@ss@cache:6379", "redis://:***@cache:6379"),
        ("https://db/up?full=1&api_key=hunter2&x=y", "https://db/up?full=1&api_key=***&x=y"),
        ("postgres://app:Ab3/xY+z9@db/x", "postgres://app:***@db/x"),
        ("amqp://guest:p#ss1@mq", "amqp://guest:***@mq"),
        (r"postgres:\/\/a:hunter2@db", r"postgres:\/\/a:***@db"),
        ("https://db/?a=1&amp;token=hunter2&amp;b=2", "https://db/?a=1&amp;token=***&amp;b=2"),
        (r"https://db/?a=1\u0026token=hunter2\u0026b=2", r"https://db/?a=1\u0026token=***\u0026b=2"),
    ],
)
async def test_url_from_a_variable(monkeypatch, url, shown):
    assert await _print_url(monkeypatch, url) == f"cannot reach {shown}"


async def test_password_that_the_size_limit_cuts(monkeypatch):
    output = await _print_url(monkeypatch, "postgres://app:hunter2@db/orders", output_max_size=15)
    assert output.endswith("\n***@db/orders")


@pytest.mark.parametrize(
    "text",
    [
        "http://db:5432/users/ann@example.com",
        "http://db:5432?mail=ann@example.com",
        '{"url":"http://db:5432","owner":"ann@example.com"}',
        "http://[::1]:80 as ann@example.com",
        "tcp://db:5432,owner=ops@example.com",
        "postgresql://postgres@db",
        "http://db/up?auth=false&service=web",
        "postgres://app:***@db/?token=***",
    ],
)
def test_other_text_stays(text):
    assert mask_output(sample.definition(), "", text) == text
