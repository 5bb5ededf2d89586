"""Attackers: members that hold the cluster key and send what no honest member would, under their own or made-up ids.

Read `attacker` (what all share), `malicious_engine` (how an attacker's engine is filtered), `signer` (identities that
it signs with), then one file for each kind. `impact` measures what the attacks reached.
"""

from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.attackers.crowd import Crowd
from shoal.simulations.attackers.equivocator import Equivocator
from shoal.simulations.attackers.fact_flooder import FactFlooder
from shoal.simulations.attackers.flooder import Flooder
from shoal.simulations.attackers.forger import Forger
from shoal.simulations.attackers.impact import Impact
from shoal.simulations.attackers.lying_member import LyingMember
from shoal.simulations.attackers.malicious_watcher import MaliciousWatcher
from shoal.simulations.attackers.replayer import Replayer
from shoal.simulations.attackers.revocation_evader import RevocationEvader
from shoal.simulations.attackers.slow_stream import SlowStream

ATTACKERS: dict[str, type[Attacker]] = {
    attacker.kind: attacker
    for attacker in (
        FactFlooder,
        Crowd,
        Equivocator,
        Flooder,
        Forger,
        LyingMember,
        MaliciousWatcher,
        Replayer,
        SlowStream,
        RevocationEvader,
    )
}
"""By kind."""

__all__ = ["ATTACKERS", "Attacker", "Impact"]
