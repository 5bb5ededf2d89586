"""HCL 1, the version that Consul reads, as the values that the same file would have in JSON.

pyhcl splits the text into tokens. Its parser is not used, because it merges repeated blocks: two services would
become one. Its rules for strings are replaced, because they leave most escapes undecoded. Parsers of HCL 2 reject
what is common in Consul's files, such as quoted keys and commas in a block.
"""

import re
from collections.abc import Iterator
from typing import Any, Final, NoReturn

from hcl.lexer import Lexer
from hcl.ply.lex import TOKEN, LexToken

from shoal.node.config.duplicate_keys import collect
from shoal.protocol.catalog.text import quote

_INTERPOLATION: Final = r"\$\{(?:[^{}]|\{[^{}]*+\})*+\}"
"""Consul substitutes nothing, so this is kept as written. It may contain quotes."""
_STRING: Final = rf'"(?:{_INTERPOLATION}|\\.|\$(?!\{{)|[^"\\\n$])*+"'
_HEREDOC: Final = r"<<-?(?P<marker>\w+)\r?\n(?:.*\n)*?[\t\ ]*(?P=marker)\r?$"
_ESCAPE: Final = re.compile(
    rf"{_INTERPOLATION}|\\(x[0-9a-fA-F]{{2}}|u[0-9a-fA-F]{{4}}|U[0-9a-fA-F]{{8}}|[0-3][0-7]{{2}}|.)"
)
_SHORT_ESCAPES: Final = dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True))
_OCTAL: Final = re.compile(r"-?0[0-7]+\b")
_NEVER: Final = "(?!)"
_END: Final = "END"


def parse_hcl(text: str) -> dict[str, Any]:
    """Return the values of a file. A key that occurs more than once in a block has a `Repeated`.

    Raises:
        ValueError: a syntax error, with its line.
        RecursionError: the blocks are nested too deeply.
    """
    return _Parser(text).block(_END)


class _Lexer(Lexer):  # type: ignore[misc]
    t_BOOL = _NEVER  # noqa: N815  # it would also match the start of a longer word

    @TOKEN(_NEVER)  # type: ignore[untyped-decorator]
    def t_tabbedheredoc(self, token: LexToken) -> None:
        """Leave indented heredocs to `t_heredoc`."""

    @TOKEN(_STRING)  # type: ignore[untyped-decorator]
    def t_string(self, token: LexToken) -> LexToken:
        try:
            raw = _ESCAPE.sub(_unescape, token.value[1:-1]).encode(errors="surrogateescape")
        except ValueError as error:
            raise ValueError(f"line {token.lineno}: {error}") from None
        return _as_string(token, raw.decode(errors="surrogateescape"))

    @TOKEN(_HEREDOC)  # type: ignore[untyped-decorator]
    def t_heredoc(self, token: LexToken) -> LexToken:
        first, *lines, last = token.value.replace("\r\n", "\n").split("\n")
        indent = last[: len(last) - len(last.lstrip())]
        if first.startswith("<<-") and all(line.startswith(indent) for line in lines):
            lines = [line.removeprefix(indent) for line in lines]
        return _as_string(token, "".join(f"{line}\n" for line in lines))

    def t_error(self, token: LexToken) -> NoReturn:
        rest = token.value.partition("\n")[0]
        problem = "is never closed" if rest.startswith(('"', "<<", "/*")) else "is unexpected"
        raise ValueError(f"line {token.lineno}: {quote(rest)} {problem}")


def _as_string(token: LexToken, value: str) -> LexToken:
    token.lexer.lineno += token.value.count("\n")
    token.type, token.value = "STRING", value
    return token


def _unescape(match: re.Match[str]) -> str:
    """Decode one of Go's escapes. A byte above 127 becomes a surrogate, until the whole string is decoded."""
    code = match[1]
    if code is None:
        return match[0]
    if len(code) == 1:
        if code not in _SHORT_ESCAPES:
            raise ValueError(f"unknown escape {match[0]!r}: double the backslash to make it literal")
        return _SHORT_ESCAPES[code]
    number = int(code, 8) if code.isdigit() else int(code[1:], 16)
    if code[0] not in "uU":
        return bytes([number]).decode(errors="surrogateescape")
    if number > 0x10FFFF or 0xD800 <= number <= 0xDFFF:
        raise ValueError(f"{match[0]} is not a Unicode character")
    return chr(number)


class _Parser:
    """Recursive descent with one token of lookahead."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._lexer = _Lexer()
        self._lexer.input(text)
        self._type, self._line = _END, 1
        self._value: Any = None
        self._advance()

    def _advance(self) -> Any:
        """Move to the next token, and return the value of the current one."""
        value, token = self._value, self._lexer.token()
        if token and token.type == "NUMBER" and (octal := _OCTAL.match(self._text, token.lexpos)):
            token.value = int(octal[0], 8)  # pyhcl reads it as decimal
        self._type, self._value, self._line = (
            (token.type, token.value, token.lineno) if token else (_END, "", self._line)
        )
        return value

    def _accept(self, type: str) -> bool:
        if self._type != type:
            return False
        self._advance()
        return True

    def _fail(self, expected: str) -> NoReturn:
        found = "the end of the file" if self._type == _END else quote(str(self._value))
        raise ValueError(f"line {self._line}: expected {expected}, found {found}")

    def block(self, end: str = "RIGHTBRACE") -> dict[str, Any]:
        return collect(self._items(end))

    def _items(self, end: str) -> Iterator[tuple[str, Any]]:
        while not self._accept(end):
            if self._type not in ("IDENTIFIER", "STRING"):
                self._fail("a key" if end == _END else 'a key or "}"')
            key = self._advance()
            yield key, self._read_value() if self._accept("EQUAL") else self._labeled_block()
            self._accept("COMMA")

    def _labeled_block(self) -> dict[str, Any]:
        """Read a block after its key: `a "b" {}` is short for `a { b {} }`."""
        if self._type in ("IDENTIFIER", "STRING"):
            label = self._advance()
            return {label: self._labeled_block()}
        if not self._accept("LEFTBRACE"):
            self._fail('"=" after one key, or "{"')
        return self.block()

    def _read_value(self) -> Any:
        if self._accept("LEFTBRACE"):
            return self.block()
        if self._accept("LEFTBRACKET"):
            items = []
            while not self._accept("RIGHTBRACKET"):
                items.append(self._read_value())
                if not self._accept("COMMA") and self._type != "RIGHTBRACKET":
                    self._fail('"," or "]"')
            return items
        if self._type == "IDENTIFIER" and self._value in ("true", "false"):
            return self._advance() == "true"
        if self._type not in ("STRING", "NUMBER", "FLOAT"):
            self._fail("a value (strings need double quotes)")
        return self._advance()
