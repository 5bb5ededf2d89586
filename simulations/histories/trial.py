"""A history as a trial of a campaign, and as input to the shrinker."""

import shlex
import time
from dataclasses import dataclass, field
from typing import Self
from unittest.mock import patch

from shoal.protocol.swim.members import fact_store
from shoal.protocol.wire.statement import CAPABILITIES, EXPORTS_CATALOG
from shoal.simulations.campaign.trial import Trial, run_trial
from shoal.simulations.histories.generate import SHRINK_PASSES, generate
from shoal.simulations.histories.history import History
from shoal.simulations.histories.runner import Runner
from shoal.simulations.histories.virtual_site import VirtualSite
from shoal.simulations.operations.cluster import Cluster, simulate
from shoal.simulations.replay import PROGRAM
from shoal.simulations.result import Result, Violation
from shoal.simulations.shrink import Shrinker, kind_of


@dataclass(frozen=True, slots=True)
class HistoryTrial(Trial):
    """One history with one seed."""

    history: History = field(kw_only=True)
    until_rule: str = ""
    """A rule whose violation ends the run."""

    @classmethod
    def of(
        cls, seed: int, history: History | None = None, *, keep_timeline: bool = False, until_rule: str = ""
    ) -> Self:
        """Return the trial of a history, by default the seed's random one."""
        history = history or generate(seed)
        return cls("operations", seed, history.nodes, True, keep_timeline, until_rule, history=history)

    @property
    def command(self) -> str:
        return f"{PROGRAM} operations --seeds {self.seed} --history {shlex.quote(str(self.history))}"

    def run(self) -> Result:
        history, began = self.history, time.perf_counter()

        async def script(cluster: Cluster) -> Runner:
            runner = Runner(history, VirtualSite(cluster, history))
            await runner.run(self.until_rule)
            return runner

        # Only a node with an HTTP listener exports service verdicts, and a simulated node opens none.
        capabilities = CAPABILITIES | EXPORTS_CATALOG if history.checks_alarms else CAPABILITIES
        with (
            patch.object(fact_store, "FACTS_TOTAL_MAX", history.catalog_limit or fact_store.FACTS_TOTAL_MAX),
            patch("shoal.node.startup.CAPABILITIES", capabilities),
        ):
            runner = simulate(script, seed=self.seed, profile=history.profile, **history.settings)
        return Result(
            scenario=self.scenario,
            seed=self.seed,
            nodes=self.nodes,
            profile=history.profile,
            digest=runner.digest,
            violations=tuple(runner.oracle.violations.values()),
            counts=dict(runner.oracle.counts),
            virtual_s=runner.elapsed_s,
            wall_s=time.perf_counter() - began,
            events=len(runner.timeline),
            command=self.command,
            encode=self.encode,
            timeline=tuple(runner.timeline),
        )

    def shrink(self, violation: Violation, attempts_max: int) -> tuple[Self, Violation]:
        """Return a smaller trial that breaks the same rule, and its violation."""
        found = {self.history: violation}

        def fails(history: History) -> bool:
            result = run_trial(self.of(self.seed, history, until_rule=violation.checker))
            found.update((history, one) for one in result.violations if kind_of(one) == kind_of(violation))
            return history in found

        least = Shrinker(self.history, fails, passes=SHRINK_PASSES, attempts_max=attempts_max).shrink().plan
        return self.of(self.seed, least), found[least]
