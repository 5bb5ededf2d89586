"""The rule for showing a URL, and for text that quotes one."""

import pytest

from shoal.node.config.text import quote_value
from shoal.node.runtime.url_mask import UrlSecrets
from shoal.protocol.url_mask import mask_url


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://h:80/a/b", "http://h:80/a/b"),
        ("http://h/?", "http://h/?"),
        ("nonsense", "nonsense"),
        ("", ""),
        ("http://h/a?token=KEY", "http://h/a?***"),
        ("http://h?KEY#KEY", "http://h?***"),
        ("http://h/a#KEY?KEY", "http://h/a#***"),
        ("http://KEY@h/", "http://***@h/"),
        ("http://KEY:@h/", "http://***@h/"),
        ("http://KEY:KEY:KEY@h", "http://***@h"),
        ("http://KEY@KEY@h/?KEY", "http://***@h/?***"),
        # An at sign that belongs to the path or the query
        ("http://KEY@h.internal/a@b:c", "http://***@h.internal/a@b:c"),
        ("http://localhost:80/@a", "http://localhost:80/@a"),
        ("http://[::1]/@a", "http://[::1]/@a"),
        ("http://h/a?mail=a@b&token=KEY", "http://h/a?***"),
        # Credentials with characters that should have been escaped
        ("http://u:KEY%zz[ @h/", "http://***@h/"),
        ("http://u:KEY/KEY@h/", "http://***@h/"),
        ("http://u.v:KEY/KEY@h/", "http://***@h/"),
        ("http://u:123/KEY@h/", "http://***@h/"),
        ("http://KEY/KEY@h/?KEY", "http://***@h/?***"),
        ("http://u:KEY?KEY@h:x/", "http://***"),
        ("http://u:KEY/KEY#KEY@h/", "http://***"),
        ("http://KEY?KEY@h/", "http://***"),
        # Other malformed URLs
        (" HTTP://KEY@[::1/up?KEY\nKEY", " HTTP://***@[::1/up?***"),
        ("u:KEY@h/a?KEY", "***@h/a?***"),
        ("http:/KEY@h", "***@h"),
        ("http:///KEY@h", "http://***@h"),
        ("/login?next=KEY", "/login?***"),
    ],
)
def test_credentials_query_and_fragment_are_masked(url, shown):
    assert mask_url(url) == shown
    assert "KEY" not in mask_url(url, hide_path=True)


@pytest.mark.parametrize(
    ("url", "shown"),
    [("http://h/", "http://h"), ("http://u:p@h:1/a?b", "http://h:1/***"), ("http://h?a", "http://h/***")],
)
def test_webhook_shows_only_its_origin(url, shown):
    assert mask_url(url, hide_path=True) == shown


@pytest.mark.parametrize(
    ("url", "text", "shown"),
    [
        ("http://h/a?full=1&db=main", "1 full main /a", "1 full main /a"),
        ("http://h/a?x=KEY", "Cannot GET /a?x=KEY", "Cannot GET /a?***"),
        ("http://h/a?n=1&api_key=s3cr", "bad key s3cr", "bad key ***"),
        ("http://h/a?x=0123456789ab", "0123456789ab", "***"),
        ("http://h/a?token=a%2Fb%3Dc", r"a/b=c a\/b=c a%252Fb%253Dc", "*** *** ***"),
        ("http://h/a?x=1&y=KEY", "/a?x=1&amp;y=KEY next=%2Fa%3Fx%3D1%26y%3DKEY", "/a?*** next=%2Fa***"),
        ("http://me:s3cret@h/", "me s3cret Basic bWU6czNjcmV0", "me *** Basic ***"),
        ("http://s3cret@h/", "s3cret", "***"),
        ("http://0123456789ab:x@h/", "0123456789ab x", "*** x"),
    ],
)
def test_quoted_secrets_are_masked(url, text, shown):
    assert UrlSecrets(url).mask(text) == shown


@pytest.mark.parametrize(
    "parameter",
    [
        "service=payment-gateway",
        "service=notifications",
        "service=PaymentGateway",
        "db=orders_replica_02",
        "host=api-v2.eu-central-1.example.com",
        "checks=database,cache",
        "bypass=true",
        "bypass=cache",
        "cacheBypass=payment-gateway",
        "auth=false",
    ],
)
def test_ordinary_value_is_masked_only_as_part_of_the_query(parameter):
    value = parameter.partition("=")[2]
    secrets = UrlSecrets(f"http://h/a?{parameter}&token=s3cr")
    assert secrets.mask(f"{value} s3cr /a?{parameter}&token=s3cr") == f"{value} *** /a?***"


@pytest.mark.parametrize(
    "parameter",
    [
        "token=payment-gateway",
        "dbpass=horse",
        "apiKey=horse",
        "passphrase=correct-horse-battery",
        "secret_id=correct-horse-battery",
        "bypass_token=horse",
        "bypass=9fK2mQ7xLp0aZr4T",
        "x=123e4567-e89b-12d3-a456-426614174000",
        "x=qwhdkzmvnrtplsgb",
        "x=aBcDeFgHiJkLmN",
        "x=123456789012",
        "x=123-456-789-012",
        "x=sk_live_4eC39HqLyjWD",
    ],
)
def test_secret_value_is_masked_on_its_own(parameter):
    assert UrlSecrets(f"http://h/a?{parameter}").mask(parameter.partition("=")[2]) == "***"


def test_cut_leaves_no_part_of_a_secret():
    assert UrlSecrets("http://h/?token=s3cret").mask_end(b"bad s3cret here", 8) == "*** here"


def test_at_sign_in_a_hidden_path_reveals_none_of_it():
    assert mask_url("http://relay:8080/hooks/ops@KEY", hide_path=True) == "http://***"


@pytest.mark.parametrize("echo", ["abcd%2befgh%2fijkl", "abcd\\u002Befgh/ijkl"])
def test_token_is_found_in_other_escapes(echo):
    assert UrlSecrets("http://h/?token=abcd%2Befgh%2Fijkl").mask(echo) == "***"


def test_error_hides_a_url_that_lacks_a_slash():
    assert "KEY" not in quote_value(["https:/hooks.example/T0/KEY"])


@pytest.mark.parametrize(
    "parameter",
    ["pw=Summerholiday24", "x=kqzjwhxmvbtrpd", "jwt=Correct-Horse-Battery-42", "app_license=abcde-fghij-klmno-pqrst"],
)
def test_value_that_only_looks_like_words_is_masked(parameter):
    value = parameter.partition("=")[2]
    assert UrlSecrets(f"http://db.test/health?{parameter}").mask(f"rejected {value}") == "rejected ***"
