"""Insider attackers: members that have the cluster key and send malicious traffic under real or fake IDs.

Read `attacker` (the base class), `malicious_engine` (traffic filtering) and `signer` (identities) first. Each kind of
attacker has its own file, and `impact` measures the damage.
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
"""Attacker classes by kind."""

__all__ = ["ATTACKERS", "Attacker", "Impact"]
