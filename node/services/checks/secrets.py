"""Finds the secrets in a check's definition, so that its output, which goes to every member, can mask them."""

import re
from typing import Final

from shoal.node.runtime.url_mask import UrlSecrets
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.external_definition import ExternalDefinition

_URL: Final = re.compile(r"""(?<=\w:)//[^\s"']+""")
_ACCOUNT: Final = re.compile(r"(?<=://)(?<!http://)(?<!https://)[a-z_-]{1,11}@")
"""A user without a password, as in `postgresql://postgres@db`. Only HTTP services take a key in that position."""
_HEADER_OPTION: Final = re.compile(r"""(?:(?<!\S)-[A-Za-z]*H|--header)[\s=]*+["']?([\w-]++):([^"'\n]+)""")
"""As curl and wget take a header, also inside a shell command."""
_USER_OPTION: Final = re.compile(r"""(?<!\S)(?:-[A-Za-z]*u|--user)[\s=]*+["']?([^\s"':]*+:[^\s"']+)""")
"""As curl takes Basic credentials. Other programs take a user and a group with the same option."""


def secrets_of(definition: CheckDefinition, *more_urls: str) -> UrlSecrets:
    """Return the secrets of a check's URL and headers, or of those in its program's arguments."""
    arguments = "\n".join(definition.args)
    headers = [(name, value) for name, values in definition.headers for value in values]
    headers += _HEADER_OPTION.findall(arguments)
    urls = _URL.findall(_ACCOUNT.sub("", arguments))
    if "curl" in arguments:
        urls += [f"//{credentials}@host" for credentials in _USER_OPTION.findall(arguments)]
    return UrlSecrets(definition.http, *more_urls, *urls, headers=headers)


def external_secrets_of(external: ExternalDefinition) -> UrlSecrets:
    """Like `secrets_of`, for a check that an outside monitor runs."""
    values = external.values
    headers = tuple((name, tuple(texts)) for name, texts in values.get("Header", {}).items())
    args = tuple(values.get("ScriptArgs", ()))
    return secrets_of(CheckDefinition("", "", http=values.get("HTTP", ""), headers=headers, args=args))
