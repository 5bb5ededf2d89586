"""Many runs: every scenario with every seed, on all cores of one machine or on the workers of a Dask cluster.

Reading order: `trial` (one run, and its result even where it raises), `pool` (who computes trials, and how results are
put in order), `process_pool` (worker processes of this machine), `dask_pool` (many machines), `tally` (sums over
results) and `campaign`, which joins them. `result_file` reads what it wrote. Results do not depend on who computed
them.
"""

from shoal.simulations.campaign.campaign import Campaign, open_pool
from shoal.simulations.campaign.pool import Pool, stream_results
from shoal.simulations.campaign.tally import ScenarioTally, Tally
from shoal.simulations.campaign.trial import Trial, carry_out, run_trial

__all__ = [
    "Campaign",
    "Pool",
    "ScenarioTally",
    "Tally",
    "Trial",
    "carry_out",
    "open_pool",
    "run_trial",
    "stream_results",
]
