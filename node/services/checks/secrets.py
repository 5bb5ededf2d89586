"""Finds the secrets in a check's definition, so that its output, which goes to every member, can mask them."""

import re
from typing import Final

from shoal.node.runtime.url_mask import UrlSecrets
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.definition import CheckDefinition

_URL: Final = re.compile(r"""(?<=\w:)//[^\s"']+""")
_URL_WITHOUT_SCHEME: Final = re.compile(
    r"""(?<![^\s"'])(?:localhost|[\w-]++(?:\.[\w-]++)++|(?:[\w.-]++|\[[\w:]++\]):\d++)/[^\s"']*+"""
)
"""curl and wget take `host:port/path`. Without a dot or a port, that looks like a file or `application/json`."""
_SHELL_OPERATOR: Final = re.compile(r"[|&<>)`]")
"""In a shell command, this may end a URL."""
_FAILED_URL: Final = re.compile(r'\w++ "(\w++://[^"]++)"')
"""The start of Go's error for a request, as in `Get "URL": EOF`. After a redirect, no definition has that URL."""
_ACCOUNT: Final = re.compile(r"(?<=://)(?<!http://)(?<!https://)[a-z_-]{1,11}@")
"""A user without a password, as in `postgresql://postgres@db`. Only HTTP services take a key in that position."""
_HEADER_OPTION: Final = re.compile(r"""(?:(?<!\S)-[A-Za-z]*H|--header)[\s=]*+["']?([\w-]++):([^"'\n]+)""")
"""As curl and wget take a header, also inside a shell command."""
_USER_OPTION: Final = re.compile(r"""(?<!\S)(?:-[A-Za-z]*u|--user)[\s=]*+["']?([^\s"':]*+:[^\s"']+)""")
"""As curl takes Basic credentials. Other programs take a user and a group with the same option."""


def public_names(definition: CheckDefinition, service_name: str) -> tuple[str, str]:
    """Return what a check's output may show of a path besides usual words, since every member knows it already."""
    return service_name, definition.service_id


def secrets_of(definition: CheckDefinition, *more_urls: str, service_name: str = "") -> UrlSecrets:
    """Return the secrets of a check's URL and headers, or of those in its program's arguments."""
    arguments = "\n".join(definition.args)
    headers = [(name, value) for name, values in definition.headers for value in values]
    headers += _HEADER_OPTION.findall(arguments)
    urls = _URL.findall(_ACCOUNT.sub("", arguments))
    if "curl" in arguments or "wget" in arguments:
        urls += _URL_WITHOUT_SCHEME.findall(arguments)
    urls += [_SHELL_OPERATOR.split(url, maxsplit=1)[0] for url in urls]
    if "curl" in arguments:
        urls += [f"//{credentials}@host" for credentials in _USER_OPTION.findall(arguments)]
    names = public_names(definition, service_name)
    return UrlSecrets(definition.http, definition.tcp, *more_urls, *urls, headers=headers, public_names=names)


def mask_output(definition: CheckDefinition, service_name: str, output: str) -> str:
    """Mask an output that this process did not produce: an outside monitor's, or one that was stored."""
    failed = _FAILED_URL.match(output)
    return secrets_of(definition, failed[1] if failed else "", service_name=service_name).mask(output)


def mask_external_output(check: Check, service_name: str) -> str:
    """Like `mask_output`, for a check that an outside monitor runs."""
    values = {} if check.external is None else check.external.values
    headers = tuple((name, tuple(texts)) for name, texts in values.get("Header", {}).items())
    args = tuple(values.get("ScriptArgs", ()))
    definition = CheckDefinition(service_id=check.service_id, http=values.get("HTTP", ""), headers=headers, args=args)
    return mask_output(definition, service_name, check.output)
