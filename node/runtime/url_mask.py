"""The one rule for showing a URL that may hold a secret.

A check's output goes to every member, and from there to webhooks. It names the URL, which may be
`https://KEY@host/health?token=KEY`, and it quotes the response, which may say `Cannot GET /health?token=KEY`.

`mask_url` replaces the credentials, the query and the fragment of a URL with `***`. A webhook's path is often its only
secret, so `hide_path` masks that too. `UrlSecrets` masks the same parts in other text.

A URL is most likely to appear in a message when it is malformed, so this module accepts any text, and masks too much
when in doubt.
"""

import re
from base64 import b64encode
from collections.abc import Iterator
from html import escape
from typing import Final, NamedTuple
from urllib.parse import quote, unquote, unquote_to_bytes

MASK: Final = "***"

TOKEN_LENGTH_MIN: Final = 12
"""A shorter part of a URL is taken for an ordinary word, unless it is a password or its name says that it is secret."""
PASSWORD_LENGTH_MIN: Final = 4
"""Masking every occurrence of a shorter password would garble a check's output."""
PARTS_MAX: Final = 64
"""Parameters and path segments that are looked for on their own. A server can redirect to a URL with thousands."""

_SCHEME: Final = re.compile(r"\s*+(?:[\w+.-]*+:)?//")
_AUTHORITY: Final = re.compile(r"[^/?#]*")
_BEFORE_QUERY: Final = re.compile(r"[^?#]*")
_HOST_PORT: Final = re.compile(r"(\[.*\]|[^:]*)(?::[0-9]*)?")
_SECRET_NAME: Final = re.compile(r"(?:token|key|secret|pass|passwd|password|pwd|auth|sig|signature)\Z", re.IGNORECASE)


class _Parts(NamedTuple):
    scheme: str
    """With its colon and slashes."""
    userinfo: str
    host: str
    """With its port. Empty if it cannot be told from the secrets."""
    path: str
    query: str
    """The query and the fragment, from the first `?` or `#`."""


def mask_url(text: str, *, hide_path: bool = False) -> str:
    """Return a URL as it may be shown. With `hide_path`, only its scheme and host remain."""
    scheme, userinfo, host, path, query = _split(text)
    # After a slash, an at sign may as well be in the path, and the supposed host a part of the secret.
    if userinfo and (not host or (hide_path and "/" in userinfo)):
        return scheme + MASK
    if hide_path:
        has_more = path.strip("/") or query[1:]
        return f"{scheme}{host}/{MASK}" if has_more else scheme + host
    shown_userinfo = f"{MASK}@" if userinfo else ""
    shown_query = query[0] + MASK if query[1:] else query
    return scheme + shown_userinfo + host + path + shown_query


class UrlSecrets:
    """Masks the secret parts of some URLs in a text that may quote them, such as an error page.

    It finds them as they were written, decoded, or escaped for a URL, HTML or JSON.
    """

    def __init__(self, *urls: str, hide_path: bool = False) -> None:
        secrets = {secret for url in urls for secret in _find_secrets(_split(url), hide_path)}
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


def _split(text: str) -> _Parts:
    """Split any text like a URL."""
    scheme = _prefix(_SCHEME, text)
    rest = text[len(scheme) :]
    userinfo_end = _find_userinfo_end(rest)
    userinfo = rest[:userinfo_end]
    if "?" in userinfo or "#" in userinfo:  # what follows the at sign is either the host or more of the query
        return _Parts(scheme, userinfo, "", "", "?" + rest[userinfo_end:])
    rest = rest[userinfo_end:]
    host = _prefix(_AUTHORITY, rest)
    path = _prefix(_BEFORE_QUERY, rest[len(host) :])
    return _Parts(scheme, userinfo.removesuffix("@"), host, path, rest[len(host) + len(path) :])


def _find_userinfo_end(rest: str) -> int:
    """Return the index after the at sign that ends the credentials, or 0 if there are none.

    By the standard, the first `/`, `?` or `#` ends the host. However, people paste passwords with these characters
    unescaped, as in `http://me:pa/ss@host`, so a later at sign counts unless the host is clearly a host.
    """
    authority = _prefix(_AUTHORITY, rest)
    standard_end = authority.rfind("@") + 1
    address = _HOST_PORT.fullmatch(authority[standard_end:])
    if address is None:
        return rest.rfind("@") + 1
    if "." in address[1] or address[1].startswith("[") or address[1] == "localhost":
        return standard_end
    has_path = rest.startswith("/", len(authority))
    return (_prefix(_BEFORE_QUERY, rest) if has_path else rest).rfind("@") + 1


def _prefix(pattern: re.Pattern[str], text: str) -> str:
    match = pattern.match(text)
    return match[0] if match else ""


def _find_secrets(parts: _Parts, hide_path: bool) -> set[str]:
    """Return the strings that must not be shown."""
    query, mark, fragment = parts.query.partition("#")
    passwords = []
    maybe_tokens = [query[1:], fragment]
    secrets = {query, mark + fragment}
    for parameter in query[1:].split("&")[:PARTS_MAX]:
        name, _, value = parameter.partition("=")
        maybe_tokens.append(value or name)
        if _SECRET_NAME.search(name):
            passwords.append(value)
    if parts.userinfo:
        user, _, password = parts.userinfo.partition(":")
        passwords.append(password or user)
        maybe_tokens.append(user)
        basic = b64encode(unquote_to_bytes(_encode(f"{user}:{password}"))).decode()
        secrets |= {basic, f"{parts.userinfo}@"}
        # After an unescaped slash, the start of the credentials is dialed as the host, and appears in the error.
        if (before_slash := _prefix(_AUTHORITY, parts.userinfo)) != parts.userinfo:
            passwords += re.split("[:@]", before_slash)[-2:]
    if hide_path:
        secrets |= {parts.path, query[1:], *passwords}
        maybe_tokens += re.split("[/?&=]", parts.path + query)[:PARTS_MAX]
    secrets |= {password for password in passwords if len(password) >= PASSWORD_LENGTH_MIN}
    secrets |= {token for token in maybe_tokens if len(token) >= TOKEN_LENGTH_MIN}
    return secrets - {"", "/", "?", "#"}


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
