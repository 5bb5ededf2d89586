"""Compute characters, golden bytes and examples with one Python, as JSON, for `tests.protocol.test_every_python`.

    python any_python.py < golden.json

It imports Shoal from this checkout, so only the libraries have to be installed.
"""

import json
import sys
import unicodedata
from collections.abc import Callable, Mapping
from hashlib import blake2b
from pathlib import Path
from random import Random

lazy from shoal.protocol.characters import REFUSED, find_refused, fold_name, is_printable
lazy from shoal.protocol.error import MalformedMessage
lazy from shoal.protocol.swim.facts.vivaldi import ORIGIN, Vivaldi
lazy from shoal.protocol.swim.members.peer_times import PeerTimes
lazy from shoal.protocol.wire.field import expect_text
lazy from shoal.protocol.wire.packet import decode_packet, encode_packet
lazy from shoal.protocol.wire.statement import decode_statement
lazy from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
lazy from tests.protocol.security.golden import examples

sys.path[0] = str(Path(__file__).parents[2])  # where the lazy imports are found

LETTERS = [chr(code) for code in range(sys.maxunicode + 1)]


def judge_letters() -> dict[str, object]:
    """Return digests of the refused and of the folded characters, and where this Python's Unicode tables differ."""
    verdicts = bytes(find_refused(letter) is not None for letter in LETTERS)
    folded = "".join(map(fold_name, LETTERS)).encode(errors="surrogatepass")
    judged = list(zip(LETTERS, verdicts, strict=True))
    return {
        "refused": blake2b(verdicts, digest_size=16).hexdigest(),
        "folded": blake2b(folded, digest_size=16).hexdigest(),
        "refused though printable": [
            f"U+{ord(one):04X}" for one, is_refused in judged if is_refused and one.isprintable()
        ],
        "printable in only one sense": sorted(
            {
                (unicodedata.category(one), is_printable(one))
                for one in LETTERS
                if is_printable(one) != one.isprintable()
            }
        ),
        "taken though not printable": sorted(
            {unicodedata.category(one) for one, is_refused in judged if not (is_refused or one.isprintable())}
        ),
    }


def read_wire(golden: Mapping[str, Mapping[str, str]]) -> dict[str, object]:
    """Return the golden bytes after decoding and encoding, and which characters at the edges a tag may have."""

    def again(raw: bytes) -> bytes:
        return decode_statement(bytes(64) + raw).raw[64:]

    def takes(letter: str) -> bool:
        try:
            return expect_text(letter, "a tag", 1) == letter
        except MalformedMessage:
            return False

    passes: dict[str, Callable[[bytes], bytes]] = {
        "statements": again,
        "packets": lambda raw: encode_packet(decode_packet(raw, decode_statement)),
        "stream": lambda raw: encode_stream_message(decode_stream_message(raw, decode_statement)),
    }
    edges = {code for one in REFUSED for code in (one.first - 1, one.first, one.last, one.last + 1)}
    return {
        "golden": {
            kind: {name: passes[kind](bytes.fromhex(text)).hex() for name, text in held.items()}
            for kind, held in golden.items()
        },
        "taken": [f"{code:04X}" for code in sorted(edges) if 0 <= code <= sys.maxunicode and takes(chr(code))],
    }


def move_coordinate() -> list[str]:
    """Return a member's exact coordinate after two hundred round trips."""
    rng = Random(1)
    member, times = Vivaldi(rng), PeerTimes()
    for _ in range(200):
        member.observe(times, rng.uniform(0.001, 0.2), ORIGIN)
    own = member.own
    return [value.hex() for value in (*own.vec, own.error, own.adjustment, own.height)]


def make_seals() -> dict[str, str]:
    """Return the examples of docs/protocol.md, computed by this Python."""
    return {name: made.hex() for name, made in examples().items()}


if __name__ == "__main__":
    given = json.load(sys.stdin)
    found = {
        "letters": judge_letters(),
        "wire": read_wire(given),
        "coordinate": move_coordinate(),
        "seals": make_seals(),
    }
    json.dump(found, sys.stdout)
