"""Helpers that run commands in this process and inject an engine bug."""

import shlex
from collections.abc import Callable

import pytest
from click.testing import CliRunner, Result

from shoal.protocol.swim.effects import Changed, ChangeKind, Effect
from shoal.protocol.swim.engine import Engine
from shoal.simulations.cli.root import simulations
from shoal.simulations.replay import PROGRAM


def invoke(line: str) -> Result:
    """Run `python -m shoal.simulations LINE` here."""
    return CliRunner().invoke(simulations, shlex.split(line), prog_name=PROGRAM)


def replayed(output: str) -> str:
    """Return the line that was printed to replay a run, without the program's name."""
    (line,) = [line for line in output.splitlines() if line.startswith("replay: ")]
    return line.removeprefix(f"replay: {PROGRAM} ")


def digest(output: str) -> str:
    """Return the digest that was printed."""
    (line,) = [line for line in output.splitlines() if line.startswith("digest ")]
    return line.split()[1]


def break_engine(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """Make every engine raise when it declares the named member failed."""
    serve: Callable[[Engine, float], list[Effect]] = Engine.handle_timer

    def broken(engine: Engine, now: float) -> list[Effect]:
        effects = serve(engine, now)
        for effect in effects:
            if isinstance(effect, Changed) and effect.change.kind is ChangeKind.FAILED and effect.change.name == name:
                raise ZeroDivisionError("no witnesses")
        return effects

    monkeypatch.setattr(Engine, "handle_timer", broken)
