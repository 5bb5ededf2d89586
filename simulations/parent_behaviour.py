"""Computes the behavior hashes of the commit that a change builds on, with that commit's own code."""

import os
import subprocess
import sys
from dataclasses import astuple
from tempfile import TemporaryDirectory

import msgspec

from shoal.protocol.error import InvalidRequest
from shoal.simulations.behaviour import BehaviourCase
from shoal.simulations.machine import ROOT

_PROGRAM = """
import json, sys
from shoal.simulations.behaviour import SCENARIOS, BehaviourCase, hash_all

print(json.dumps(hash_all([BehaviourCase(*one) for one in json.load(sys.stdin) if one[0] in SCENARIOS])))
"""


def find_parent() -> str | None:
    """Return HEAD if the checkout has changes, and otherwise the commit before it. None without that history."""
    if not (ROOT / ".git").exists():
        return None
    try:
        has_changes = bool(_git("status", "--porcelain", "--untracked-files=no"))
        return _git("rev-parse", "--short", "HEAD" if has_changes else "HEAD^").decode().strip()
    except OSError, subprocess.CalledProcessError:
        return None


def hash_at(commit: str, chosen: list[BehaviourCase]) -> dict[str, dict[int, str]]:
    """Like `hash_all`, at a commit. Scenarios that it lacks are left out."""
    with TemporaryDirectory(prefix="shoal-") as tree:
        subprocess.run(["tar", "-xf", "-"], input=_git("archive", commit), cwd=tree, check=True)
        done = subprocess.run(
            [sys.executable, "-P", "-c", _PROGRAM],
            input=msgspec.json.encode(list(map(astuple, chosen))),
            stdout=subprocess.PIPE,
            env=os.environ | {"PYTHONPATH": tree},
            cwd=tree,
            check=False,
        )
    if done.returncode:
        raise InvalidRequest(f"the scenarios do not run at commit {commit}")
    return msgspec.json.decode(done.stdout, type=dict[str, dict[int, str]])


def _git(*arguments: str) -> bytes:
    return subprocess.run(["git", "-C", str(ROOT), *arguments], capture_output=True, check=True).stdout
