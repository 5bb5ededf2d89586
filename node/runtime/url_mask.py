"""Masks the secrets of a URL in text that may quote them.

A check's output goes to every member, and from there to webhooks. Its URL may be `https://KEY@host/health?token=KEY`,
and it quotes the response, which may say `Cannot GET /health?token=KEY` or `bad token KEY`.

The whole query is always masked. A single value in it is masked only if its name or its form suggests a secret, because
the page for `?service=payment-gateway` is likely to name that service. `protocol.url_mask` masks the URL itself.
"""

import re
from base64 import b64encode
from collections.abc import Iterator
from html import escape
from typing import Final
from urllib.parse import quote, unquote, unquote_to_bytes

from shoal.protocol.url_mask import MASK, UrlParts, split_url

TOKEN_LENGTH_MIN: Final = 12
"""A shorter part of a URL is taken for an ordinary word, unless it is a password or its name says that it is secret."""
PASSWORD_LENGTH_MIN: Final = 4
"""Masking every occurrence of a shorter password would garble a check's output."""
PARTS_MAX: Final = 64
"""Parameters and path segments that are looked for on their own. A server can redirect to a URL with thousands."""

_SECRET_TERMS: Final = (
    "token", "key", "secret", "pass", "passwd", "password", "passphrase", "pwd", "auth", "sig", "signature",
    "credential", "credentials",
)  # fmt: skip
"""Names often run words together, as in `apikey` and `dbpass`, so these also count inside a word."""
_SECRET_WORDS: Final = frozenset({"pw", "jwt", "otp", "code", "session", "access", "license"})
"""These only hint at a secret, and only as a whole word of a name."""
_LOOKALIKES: Final = re.compile(r"bypass|compass|monkey")
"""Ordinary words that end in one of `_SECRET_TERMS`."""
_SWITCHES: Final = frozenset({"true", "false", "none", "null", "enabled", "disabled"})
"""Values that are no secret under any name, as in `auth=false`."""
_SEPARATOR: Final = re.compile(r"[-_.,:/+ ]|(?<=[a-z]{3})(?=[A-Z][a-z]{2})")
"""Punctuation, or the start of a word in CamelCase."""
_WORD: Final = re.compile(r"(?:[A-Za-z][a-z]{0,14})?[0-9]{0,2}")
"""Such as `gateway`, `v2` or `01`. A random token has longer runs, or mixes cases and digits."""
_UNPRONOUNCEABLE: Final = re.compile(r"[b-df-hj-np-tv-xz]{6}")
"""More consonants in a row than `healthcheck` has."""


class UrlSecrets:
    """Masks the secret parts of some URLs in a text that may quote them, such as an error page.

    It finds them as they were written, decoded, or escaped for a URL, HTML or JSON.
    """

    def __init__(self, *urls: str, hide_path: bool = False) -> None:
        secrets = {secret for url in urls for secret in _find_secrets(split_url(url), hide_path)}
        self._spellings = {_encode(spelling) for secret in secrets for spelling in _spell(secret)}
        self.size_max = max(map(len, self._spellings), default=0)
        """The size of the longest secret, in bytes."""

    def mask(self, text: str) -> str:
        """Return a text with a mask in place of each secret."""
        data = _encode(text)
        return self.mask_end(data, len(data))

    def mask_end(self, data: bytes, size: int) -> str:
        """Like `mask`, for the last `size` bytes. A secret that this cuts is found if `size_max` bytes precede them."""
        shown: list[str] = []
        position = max(0, len(data) - size)
        for start, end in sorted(self._find(data)):
            if end <= position:
                continue
            if start > position or not shown:  # otherwise this continues the previous mask
                shown += [data[position:start].decode(errors="replace"), MASK]
            position = end
        return "".join(shown) + data[position:].decode(errors="replace")

    def _find(self, data: bytes) -> Iterator[tuple[int, int]]:
        """Yield the start and the end of each secret. The delimiter that identifies a part stays visible."""
        for spelling in self._spellings:
            end = 0
            while (start := data.find(spelling, end)) >= 0:
                end = start + len(spelling)
                yield start + spelling.startswith((b"?", b"#")), end - spelling.endswith(b"@")


def _find_secrets(parts: UrlParts, hide_path: bool) -> set[str]:
    """Return the strings that must not be shown."""
    query, mark, fragment = parts.query.partition("#")
    passwords = []
    maybe_tokens = [query[1:], fragment]
    secrets = {query, mark + fragment}
    for parameter in query[1:].split("&")[:PARTS_MAX]:
        name, _, value = parameter.partition("=")
        if _is_password(name, value):
            passwords.append(value)
        if not _is_ordinary(name, value):
            maybe_tokens.append(value or name)
    if parts.userinfo:
        user, _, password = parts.userinfo.partition(":")
        passwords.append(password or user)
        maybe_tokens.append(user)
        basic = b64encode(unquote_to_bytes(_encode(f"{user}:{password}"))).decode()
        secrets |= {basic, f"{parts.userinfo}@"}
        # After an unescaped slash, the start of the credentials is dialed as the host, and appears in the error.
        if (before_slash := re.split("[/?#]", parts.userinfo)[0]) != parts.userinfo:
            passwords += re.split("[:@]", before_slash)[-2:]
    if hide_path:
        secrets |= {parts.path, query[1:], *passwords}
        maybe_tokens += re.split("[/?&=]", parts.path + query)[:PARTS_MAX]
    secrets |= {password for password in passwords if len(password) >= PASSWORD_LENGTH_MIN}
    secrets |= {token for token in maybe_tokens if len(token) >= TOKEN_LENGTH_MIN}
    return secrets - {"", "/", "?", "#"}


def _is_password(name: str, value: str) -> bool:
    """Return whether the name of a parameter says that its value is secret."""
    return _normalize(name).endswith(_SECRET_TERMS) and value.lower() not in _SWITCHES


def _is_ordinary(name: str, value: str) -> bool:
    """Return whether a parameter's value consists of words, and its name does not hint at a secret."""
    normalized = _normalize(name)
    if any(term in normalized for term in _SECRET_TERMS):
        return False
    if _SECRET_WORDS.intersection(_SEPARATOR.split(normalized)) or _UNPRONOUNCEABLE.search(value):
        return False
    words = _SEPARATOR.split(unquote(value))
    return value[:1].isalpha() and all(map(_WORD.fullmatch, words))


def _normalize(name: str) -> str:
    """Return a parameter's name in lowercase, without the words that only look like secret terms."""
    return _LOOKALIKES.sub("", name.lower())


def _spell(secret: str) -> set[str]:
    """Return the ways in which a server may quote a secret."""
    spellings = set()
    for plain in (secret, unquote(secret)):
        in_url = quote(_encode(plain), safe="")
        in_lowercase_url = re.sub("%..", lambda code: code[0].lower(), in_url)
        spellings |= {plain, in_url, in_lowercase_url, escape(plain), plain.replace("/", "\\/")}
        spellings |= {plain.replace("&", "\\u0026"), plain.replace("+", "\\u002B")}  # JSON from Go and .NET
    return spellings


def _encode(text: str) -> bytes:
    return text.encode(errors="replace")
