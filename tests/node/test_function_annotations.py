"""An agent frees the annotations of functions, and keeps those that define behavior."""

import subprocess
import sys

import pytest

MODULE = """
from dataclasses import dataclass
from functools import singledispatch

@dataclass
class Point:
    x: int = 1

    def move(self, by: int) -> Point: ...

    @property
    def size(self) -> int: ...

    @classmethod
    def parse(cls, text: str) -> Point: ...

@singledispatch
def describe(value: object) -> str:
    return "anything"

@describe.register
def _(value: int) -> str:
    return "a number"

def plain(value: int) -> str: ...
"""
PROGRAM = """
import sys
from shoal.cli import main

sys.argv[1:] = [sys.argv[1], "--help"]
try:
    main()
except SystemExit:
    from sample import Point, describe, plain

functions = plain, Point.move, Point.size.fget, Point.parse
print([bool(one.__annotations__) for one in functions], Point.__annotations__, Point(), describe(1))
"""


@pytest.mark.slow
@pytest.mark.parametrize(("command", "keeps"), [("agent", False), ("version", True)])
def test_only_the_agent_frees_annotations(tmp_path, command, keeps):
    (tmp_path / "sample.py").write_text(MODULE, encoding="utf-8")
    program = [sys.executable, "-c", PROGRAM, command]
    done = subprocess.run(program, cwd=tmp_path, capture_output=True, encoding="utf-8", check=True, timeout=60)
    assert done.stdout.splitlines()[-1] == f"{[keeps] * 4} {{'x': <class 'int'>}} Point(x=1) a number"
