"""stolen_key: a member is revoked, and the cluster key that it knows is replaced while another member is down.

All messages are encrypted. The revoked node tries to rejoin through every member that it can find, before and after the
new key is activated. The absent member restarts with its disk, before or after the old key is retired, and receives the
new key.
"""

from collections.abc import Iterator

from shoal.protocol.rekey.rotation import RotationDone
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Join, ReplaceKey, Restart, Revoke
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, settle_in
from shoal.simulations.scenarios.observations import faults_of
from shoal.simulations.world.sealed_transport import SealedTransport

KNOWN_S = 65.0
"""After this time, any member may send the new key to a returning member, not just the one that rotated it."""
TRIES = 6


def draw(draft: Draft) -> None:
    """Plan who revokes whom, and which member is down and when."""
    need(draft, 4)
    settle_in(draft, "lan")
    operator, owner, away = draft.choose(3)
    steady = [index for index in range(draft.nodes) if index not in (owner, away)]
    began = draft.rng.choice((draft.between(8.0, 12.0), KNOWN_S))
    draft.at(began - draft.between(0.0, 6.0), Crash(away))
    draft.at(began, Revoke(operator, owner))
    draft.at(began + draft.rng.choice((0.0, draft.between(0.0, 2.0))), ReplaceKey(operator))
    for _ in range(TRIES):
        draft.at(began + draft.between(0.0, 20.0), Join(owner, draft.rng.choice(steady)))
    back_s = draft.between(0.2, 3.0) if draft.rng.random() < 0.5 else draft.between(15.0, 40.0)
    draft.at(began + back_s, Restart(away, seed=operator))
    draft.lasts_s = began + back_s + 25.0


def judge(run: Run) -> Iterator[str]:
    """Check that every member has only the new key, and that the revoked node never received it."""
    transport = run.world.transport
    if not isinstance(transport, SealedTransport):
        return
    rotations = transport.keys.rotations
    if len(rotations) != 1 or not isinstance(rotations[0], RotationDone):
        yield f"the cluster key was not replaced: {rotations}"
        return
    new = rotations[0].key_id
    for node in run.members:
        held = transport.keyring(node).key_ids
        if held != (new,):
            yield f"{node.name} has keys {[key_id.hex() for key_id in held]} instead of only the new key {new.hex()}"
    for index in {fault.concerns[0] for _, fault in faults_of(run, Revoke)}:
        if transport.keyring(run.nodes[index]).key_for(new) is not None:
            yield f"{run.nodes[index].name} was revoked but has the new key"


SCENARIO = Scenario(
    name="stolen_key",
    summary="a member is revoked and the cluster key is replaced while another member is down",
    promises=(
        "every member ends up with only the new key",
        "the revoked member never receives the new key",
        "the member that was down returns with the old key and receives the new one",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(4, 12),
    needs_seals=True,
    reached=("fault_replacekey", "key-replace", "words_out", "restart"),
)
