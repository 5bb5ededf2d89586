"""key_rotation: a running cluster adds a key, activates it, and retires the old one.

All messages are encrypted. The operator uses random nodes with skewed wall clocks, and activation is rejected until
every live member has confirmed the new key. The rotation causes no suspicion. One member is down for part of it, and
catches up if it returns before the old key is retired. Otherwise it starts afresh with the current key file, because by
design its old keys would be rejected (`unknown_key`).
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import AddKey, Crash, Restart, RetireKeys, UseKey
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, settle_in
from shoal.simulations.scenarios.observations import changes_of, faults_of

USE_S = 3.0
RETIRE_S = 12.0
PATIENCE_S = 15.0


def draw(draft: Draft) -> None:
    """Plan which nodes the operator uses, and which member is down and when."""
    need(draft, 2)
    settle_in(draft, "lan")
    away = draft.one() if draft.nodes > 2 else None
    here = () if away is None else (away,)
    began = draft.between(1.0, 3.0)
    adder = draft.one(*here)
    draft.at(began, AddKey(adder))
    draft.at(began + draft.between(0.0, USE_S), UseKey(draft.one(*here), PATIENCE_S))
    draft.at(began + RETIRE_S, RetireKeys(draft.one(*here), PATIENCE_S))
    if away is not None:
        draft.at(began - draft.between(0.0, 1.0), Crash(away))
        overslept = draft.rng.random() < 0.5
        back_s = RETIRE_S + PATIENCE_S + 5.0 if overslept else draft.between(1.0, 9.0)
        draft.at(began + back_s, Restart(away, keep_disk=not overslept, seed=adder))
    draft.lasts_s = began + RETIRE_S + PATIENCE_S


def judge(run: Run) -> Iterator[str]:
    """Check that every member has only the new key, and that no member that stayed up was suspected."""
    held = {}
    for node in run.members:
        keyring = run.world.transport.keyring(node)
        if keyring is not None:
            held[node.name] = tuple(key_id.hex() for key_id in keyring.key_ids)
    if len(set(held.values())) > 1 or any(len(key_ids) != 1 for key_ids in held.values()):
        yield f"members have different keys, or more than one: {held}"
    for kind in ("key-add", "key-use", "key-retire"):
        if not run.recorder.counts[kind]:
            yield f"the key rotation never reached the step {kind}"
    absent = {fault.concerns[0] for _, fault in faults_of(run, Crash)}
    for observer in run.members:
        for subject in run.members:
            if subject.index not in absent and any(changes_of(run, observer, subject, ChangeKind.SUSPECT)):
                yield f"{observer.name} suspected {subject.name} during the key rotation"


SCENARIO = Scenario(
    name="key_rotation",
    summary="a cluster key is added and activated, and the old one is retired, while one member is down",
    promises=(
        "every member ends up with only the new key",
        "no member that stayed up is suspected",
        "the member that was down catches up, or returns with the current key file",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(3, 8),
    needs_seals=True,
    reached=("fault_addkey", "key-add", "key-use", "key-retire", "restart"),
)
