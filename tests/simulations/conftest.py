"""The simulator's tests run as in an activated environment, where printed commands begin with `python`."""

import os
import sys
from pathlib import Path

import pytest


@pytest.fixture(autouse=True)
def activated_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
