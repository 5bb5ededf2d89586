"""The import hook changes its whole process, so it runs in a child."""

import subprocess
import sys

SAMPLE = """
from dataclasses import dataclass

def record(function):
    function.seen = dict(function.__annotations__)
    return function

class Proxy:
    def __call__(self): ...
    def __getattribute__(self, name):
        raise RuntimeError("outside of a request")

request = Proxy()

@record
def decorated(a: int) -> int: ...

def plain(a: int) -> int: ...

@dataclass
class Point:
    x: int
    length = property(len)
    def method(self) -> int: ...
    @property
    def attribute(self) -> int: ...
    @classmethod
    def of_class(cls) -> int: ...
    @staticmethod
    def static() -> int: ...

Point.Self = Point
"""
PROGRAM = """
from shoal.node.process.function_annotations import free_annotations_on_import
free_annotations_on_import()
from sample import Point, decorated, plain
for function in (plain, decorated, Point.method, Point.attribute.fget, Point.of_class, Point.static):
    assert function.__annotate__ is None, function
assert decorated.seen == {"a": int, "return": int}
assert Point.__annotations__ == {"x": int}
"""


def test_functions_lose_their_annotations_and_classes_and_decorators_keep_them(tmp_path):
    (tmp_path / "sample.py").write_text(SAMPLE)

    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr
