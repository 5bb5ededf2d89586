"""Campaigns run every scenario with every seed, on local cores or on a Dask cluster.

Reading order: `trial` (one run), `pool` (the executor interface and result ordering), `process_pool` (local workers),
`dask_pool` (remote workers), `tally` (totals), and `campaign`, which ties them together. `result_file` reads saved
results. Results do not depend on which worker computed them.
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
