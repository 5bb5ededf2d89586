"""The scenarios, each a small file that reads like a description, in a package by what they disturb.

`environment` draws where a cluster runs; `observations` reads from the nodes what a scenario judges by.
"""

from shoal.simulations.scenario import Scenario
from shoal.simulations.scenarios.insiders import (
    crowd,
    forger,
    liar,
    malicious_watcher,
    revocation,
    stolen_key,
)
from shoal.simulations.scenarios.membership import (
    address_reuse,
    bootstrap,
    facts,
    join_storm,
    key_rotation,
    last_seat,
    name_reuse,
    seats_partition,
)
from shoal.simulations.scenarios.messaging import event_flood, queries, user_events
from shoal.simulations.scenarios.network import (
    asymmetric_link,
    connection_resets,
    lossy_links,
    partition_heal,
    udp_blocked,
)
from shoal.simulations.scenarios.processes import (
    clock_jump,
    crash,
    flip_flop,
    graceful_leave,
    mass_crash,
    mass_restart,
    process_exit,
    rolling_restart,
    rolling_upgrade,
    slow_member,
    stalled_process,
    steady,
    twin,
)

SCENARIOS: dict[str, Scenario] = {
    module.SCENARIO.name: module.SCENARIO
    for module in (
        address_reuse,
        asymmetric_link,
        bootstrap,
        clock_jump,
        connection_resets,
        crash,
        crowd,
        event_flood,
        facts,
        flip_flop,
        forger,
        graceful_leave,
        join_storm,
        key_rotation,
        last_seat,
        liar,
        lossy_links,
        malicious_watcher,
        mass_crash,
        mass_restart,
        name_reuse,
        partition_heal,
        process_exit,
        queries,
        revocation,
        rolling_restart,
        rolling_upgrade,
        seats_partition,
        slow_member,
        stalled_process,
        steady,
        stolen_key,
        twin,
        udp_blocked,
        user_events,
    )
}
"""All of them, by name, in the order of the alphabet."""
