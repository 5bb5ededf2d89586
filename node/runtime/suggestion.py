"""Suggests similar known words for an unknown one."""

import re
from collections.abc import Iterable
lazy from difflib import get_close_matches  # only needed after a mistake

from shoal.protocol.escape import truncate
from shoal.protocol.url_mask import mask_if_url

SIMILARITY_MIN = 0.75
"""A difflib ratio that allows one wrong ("joim") or missing ("nme") letter in four."""
TYPO_SIMILARITY_MIN = 0.82
"""Stricter, because a typo is an error: "intrvl" should match "interval", but "servers" not "services"."""
LONG_WORD_MIN = 7
"""A shorter word is too similar to unrelated ones to allow for more than one mistake."""
WORD_LENGTH_MAX = 64
SUGGESTIONS_MAX = 2


def describe_unknown(what: str, word: str, known: Iterable[str]) -> str:
    """Return the error message for an unknown word, with a suggestion if there is one."""
    shown = truncate(mask_if_url(word, hide_path=True), WORD_LENGTH_MAX)
    return f"unknown {what} {shown!r}{suggest(word, known)}"


def suggest(word: str, known: Iterable[str]) -> str:
    """Return "; did you mean 'x'?", or an empty string if no known word is similar."""
    near = find_near(word, known)
    return f"; did you mean {' or '.join(map(repr, near))}?" if near else ""


def find_near(word: str, known: Iterable[str]) -> list[str]:
    """Return up to two known words that differ by a typo, or else share a whole word ("bind_addr" and "bind")."""
    names = sorted(known)
    shared = _shared_start([word, *names])  # otherwise all SHOAL_* names would look similar
    rests = {name[len(shared) :]: name for name in names}
    wanted = word[len(shared) :][:WORD_LENGTH_MAX]
    near = [rest for rest in rests if sorted(rest) == sorted(wanted)]  # transposed letters: "rnu"
    near = near or get_close_matches(wanted, rests, n=1, cutoff=SIMILARITY_MIN)
    if not near:
        parts = _parts(wanted)
        near = [rest for rest in rests if parts and (parts <= _parts(rest) or set() < _parts(rest) <= parts)]
    return [rests[rest] for rest in near] if len(near) <= SUGGESTIONS_MAX else []


def find_typo(word: str, known: Iterable[str]) -> str | None:
    """Return the known word that this one almost certainly misspells, ignoring case and separators.

    A word that begins with punctuation, such as "#port", was commented out on purpose.
    """
    names = {_letters(name): name for name in known}
    wanted = _letters(word[:WORD_LENGTH_MAX])
    if wanted in names:
        return names[wanted]
    if len(wanted) < 3 or not wanted[0].isalnum():
        return None
    near = [name for name in names if len(name) >= 3 and _is_one_edit(wanted, name)]
    long = [name for name in names if len(name) >= LONG_WORD_MIN]
    best = get_close_matches(wanted, near or long, n=1, cutoff=0 if near else TYPO_SIMILARITY_MIN)
    return names[best[0]] if best else None


def _letters(word: str) -> str:
    return re.sub(r"[\s_-]", "", word.lower())


def _is_one_edit(a: str, b: str) -> bool:
    """Return whether two words differ by one inserted, dropped or replaced letter, or by two swapped neighbors."""
    at = next((at for at, (x, y) in enumerate(zip(a, b, strict=False)) if x != y), min(len(a), len(b)))
    a, b = a[at:], b[at:]
    return a[1:] in (b, b[1:]) or a == b[1:] or a == b[1::-1] + b[2:]


def _shared_start(words: list[str]) -> str:
    """Return the common prefix of whole words, such as SHOAL_."""
    first, last = min(words), max(words)
    length = next((at for at, (a, b) in enumerate(zip(first, last, strict=False)) if a != b), len(first))
    return first[: max(first.rfind(mark, 0, length) for mark in "_.-") + 1]


def _parts(name: str) -> set[str]:
    return set(filter(None, re.split(r"[_.-]", name.lower())))
