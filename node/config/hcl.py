"""HCL 1, the version that Consul reads, as the values that the same file would have in JSON.

No library fits. pyhcl merges repeated blocks, so two services would become one, and keeps its lexer's rules in
docstrings, which `python -OO` removes. Parsers of HCL 2 reject what is common in Consul's files, such as quoted keys
and commas in a block.

Every repeated group in a pattern is possessive. Otherwise the regular expression engine would store a backtracking
point for each repetition, which takes hundreds of times the size of the text.
"""

import re
from collections.abc import Iterator
from typing import Any, Final, NoReturn

from shoal.node.config.duplicate_keys import collect
from shoal.protocol.catalog.text import quote

DEPTH_MAX: Final = 64
"""Levels of nested blocks, labels and lists."""

_INTERPOLATION: Final = r"\$\{(?>[^{}]|\{[^{}]*+\})*+\}"
"""Consul substitutes nothing, so this is kept as written. It may contain quotes."""
_COMMENT: Final = r"(?:#|//)[^\r\n]*+|/\*(?s:.*?)\*/"
_WORD: Final = r"[^\W\d][\w.-]*+"
_BLANK: Final = re.compile(rf"(?>[ \t\r\n\f\v]++|{_COMMENT})*+")
_TOKEN: Final = re.compile(
    rf'(?P<string>"(?>{_INTERPOLATION}|\\.|\$(?!\{{)|[^"\\\n$]++)*+")'
    r"|(?P<heredoc><<-?(?P<marker>\w++)(?:\r\n?|\n))"
    r"|(?P<number>-?(?:0[xX][0-9a-fA-F]++|(?:\d++\.?\d*+|\.\d++)(?:[eE][-+]?\d++)?))"
    rf"|(?P<word>{_WORD})"
    r"|[][{}=,]"
)
_OUTLINE: Final = re.compile(
    rf'{_COMMENT}|/\*(?s:.*)|(?:(?P<key>{_WORD})|"(?P<quoted>(?>\\.|[^"\\\r\n]++)*+)"?)(?P<opens>\s*+(?=[={{:]))?'
    r"|(?P<bracket>[][{}])"
)
_ESCAPE: Final = re.compile(
    rf"{_INTERPOLATION}|\\(x[0-9a-fA-F]{{2}}|u[0-9a-fA-F]{{4}}|U[0-9a-fA-F]{{8}}|[0-3][0-7]{{2}}|.)"
)
_SHORT_ESCAPES: Final = dict(zip('abfnrtv\\"', '\a\b\f\n\r\t\v\\"', strict=True))
_OCTAL: Final = re.compile(r"-?0[0-7]+")
_LINE_END: Final = re.compile(r"\r\n?")
_END: Final = "end"


def parse_hcl(text: str) -> dict[str, Any]:
    """Return the values of a file. A key that occurs more than once in a block has a `Repeated`.

    Raises:
        ValueError: a syntax error, with its line.
    """
    return _Parser(text).block(0, _END)


def find_outer_keys(text: str) -> Iterator[str]:
    """Yield the unlabeled keys at the top level of HCL or JSON that may have syntax errors.

    An unindented key always counts, because a closing bracket before it may be missing.
    """
    depth = -1 if re.match(r"\s*+\{", text) else 0
    for token in _OUTLINE.finditer(text):
        if token["bracket"]:
            depth += 1 if token["bracket"] in "[{" else -1
        elif token["opens"] is not None and (depth <= 0 or text[token.start() - 1] in "\r\n"):
            yield token["key"] or token["quoted"]


def _read_string(written: str) -> str:
    return _ESCAPE.sub(_unescape, written[1:-1]).encode(errors="surrogateescape").decode(errors="surrogateescape")


def _read_number(written: str) -> int | float:
    if _OCTAL.fullmatch(written):
        return int(written, 8)
    if "x" in written.lower():
        return int(written, 16)
    try:
        return int(written) if written.lstrip("-").isdecimal() else float(written)
    except ValueError:  # Python does not convert more than 4,300 digits
        raise ValueError("the number is too large") from None


def _read_heredoc(text: str, opening: re.Match[str]) -> tuple[str, int]:
    """Return the value of a heredoc, and the position after its closing marker."""
    closing = re.compile(rf"(?<=[\r\n])([\t ]*+){opening['marker']}(?![^\r\n])").search(text, opening.end())
    if closing is None:
        raise ValueError(f"{quote(opening[0].rstrip())} is never closed")
    lines = "\n" + _LINE_END.sub("\n", text[opening.end() : closing.start()])
    indent = closing[1]
    if opening[0].startswith("<<-") and lines.count(f"\n{indent}") == lines.count("\n") - 1:  # all lines have it
        lines = lines.replace(f"\n{indent}", "\n")
    return lines[1:], closing.end()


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
    """Recursive descent with one token of lookahead. The type of a punctuation token is its character."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._type = _END
        self._start = 0
        self._end = 0
        self._value: Any = None
        self._advance()

    def _advance(self) -> Any:
        """Move to the next token, and return the value of the current one."""
        value = self._value
        blank = _BLANK.match(self._text, self._end)
        start = blank.end() if blank else self._end
        if start == len(self._text):
            self._type = _END
            return value
        self._start = start
        try:
            self._read_token()
        except ValueError as error:
            self._fail(str(error))
        return value

    def _read_token(self) -> None:
        token = _TOKEN.match(self._text, self._start)
        if token is None:
            rest = self._text[self._start :].partition("\n")[0].partition("\r")[0]
            problem = "is never closed" if rest.startswith(('"', "<<", "/*")) else "is unexpected"
            raise ValueError(f"{quote(rest)} {problem}")
        self._type = token.lastgroup or token[0]
        self._value = token[0]
        self._end = token.end()
        match self._type:
            case "string":
                self._value = _read_string(token[0])
            case "number":
                self._value = _read_number(token[0])
            case "heredoc":
                self._type = "string"
                self._value, self._end = _read_heredoc(self._text, token)

    def _accept(self, type: str) -> bool:
        if self._type != type:
            return False
        self._advance()
        return True

    def _fail(self, problem: str) -> NoReturn:
        before = self._text[: self._start]
        line = before.count("\n") + before.count("\r") - before.count("\r\n") + 1
        raise ValueError(f"line {line}: {problem}") from None

    def _expected(self, what: str) -> NoReturn:
        written = self._text[self._start : self._end].strip('"')
        self._fail(f"expected {what}, found {'the end of the file' if self._type == _END else quote(written)}")

    def _check_depth(self, depth: int) -> None:
        if depth > DEPTH_MAX:
            self._fail(f"the values are nested too deeply (the limit is {DEPTH_MAX} levels)")

    def block(self, depth: int, end: str = "}") -> dict[str, Any]:
        return collect(self._items(depth + 1, end))

    def _items(self, depth: int, end: str) -> Iterator[tuple[str, Any]]:
        while not self._accept(end):
            if self._type not in ("word", "string"):
                self._expected("a key" if end == _END else 'a key or "}"')
            key = self._advance()
            yield key, self._read_value(depth) if self._accept("=") else self._labeled_block(depth)
            self._accept(",")

    def _labeled_block(self, depth: int) -> dict[str, Any]:
        """Read a block after its key: `a "b" {}` is short for `a { b {} }`."""
        self._check_depth(depth)
        if self._type in ("word", "string"):
            label = self._advance()
            return {label: self._labeled_block(depth + 1)}
        if not self._accept("{"):
            self._expected('"=" after one key, or "{"')
        return self.block(depth)

    def _read_value(self, depth: int) -> Any:
        self._check_depth(depth)
        if self._accept("{"):
            return self.block(depth)
        if self._accept("["):
            items = []
            while not self._accept("]"):
                items.append(self._read_value(depth + 1))
                if not self._accept(",") and self._type != "]":
                    self._expected('"," or "]"')
            return items
        if self._type == "word" and self._value in ("true", "false"):
            return self._advance() == "true"
        if self._type not in ("string", "number"):
            self._expected("a value (strings need double quotes)")
        return self._advance()
