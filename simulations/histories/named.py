"""Histories that are worth keeping, because a plausible design gets them wrong."""

from shoal.simulations.histories.history import History

_TEXTS = {
    "survivor-of-scale-down": "lan 3; stop n2 n3; wait 90; restart n1",
    "half-failed-then-restart": "lan 4; lose n3 n4; wait 25; restart n1 n2",
    "only-peer-failed": "lan 2; lose n2; wait 25; restart n1",
    "restart-without-tcp": "lan 3; block-tcp n3; restart n3; wait 45",
    "restart-beside-paused": "wan 3; pause n3; restart n1 n2; wait 20; resume n3",
    "join-after-death": "lan 3; lose n3; wait 40; add",
    "accused-without-udp": "lan 3; block-udp n1 n2; wait 30; cut n1 n3; wait 40",
    "remembered-behind-relays": "lan 3; block-tcp n3; cut n2 n3; wait 5; restart n3; wait 25",
    "broken-link": "lan 4; cut n1 n2; wait 40",
    "unplugged-past-reap": "lan 3; split n3; wait 100; heal",
    "force-leave-by-rebuilt": "lan 4; lose n4; wait 21; force-leave n3; wait 3; rebuild n3; wait 10; add",
    "join-an-isolated-node": "lan 3; split n2 n3; wait 100; add",
    "cold-start-of-minority": "lan 5; lose n3 n4 n5; cold-start; wait 25; force-leave n1",
    "workers-vanish": "lan 3; lose n2 n3; wait 30; add",
    "workers-stop-for-the-night": "lan 3; stop n1; scale-down n2 n3; wait 28800; start n1; wait 5; add",
    "scale-to-zero-and-back": "lan 3; stop n1; wait 2; scale-down n2 n3; wait 60; start n1",
    "first-of-shared-seeds": "lan 1 shared-seeds; wait 12; add",
    "restart-within-host-timeout": "lan 3 host-timeout=60; split n3; wait 15; restart n2; wait 15; heal",
    "crash-behind-sidecar": "lan 3 host-timeout=30 restart-grace=30; sidecar n3; crash n3; wait 25; start n3",
    "two-of-eight-cut-off": "lan 8; split n1 n2",
    "watcher-cut-off": "lan 5; register n2 n3 n4 n5; deploy 1 n2 n3 n4; wait 10; split n1; wait 80; heal",
    "watcher-cut-off-with-a-peer": "lan 6; register n3 n4 n5 n6; deploy 1 n3 n4; wait 10; split n1 n2; wait 40; heal",
    "watcher-cut-off-from-two-sites": (
        "lan 5 dc2=n4,n5; register n2 n3 n4 n5; deploy 1 n1 n4 n5; wait 10; split n1; wait 80; heal"
    ),
    "failover-and-back": (
        "lan 3 dc2=n3; register n1 n2 n3; fail-check n1; wait 2; fail-check n2; wait 25; pass-check n2"
    ),
    "one-host-site-cut-off": (
        "lan 3 dc2=n3; register n1 n3; split n3; wait 15; fail-check n3; wait 90; heal; wait 25; pass-check n3"
    ),
    "restart-in-cut-off-site": (
        "lan 5 dc2=n4,n5; register n1 n4; fail-check n4; wait 2; split n4 n5; wait 15; restart n5; wait 22; heal"
    ),
    "deploys-behind-faults": (
        "lan 3; deploy 1 n1 n2; wait 1; drop 10; deploy-large 1 n1 n2; wait 2; deploy-large 2 n1 n2; wait 2; heal; "
        "split n3; deploy-large 2 n1; wait 3; heal; deploy 1 n1; wait 3; "
        "block-udp n3; deploy-large 6 n2; wait 4; heal; stop n3; deploy 6 n2; start n3; deploy-large 2 n2"
    ),
    "deploys-through-relays": (
        "lan 12; deploy 1 n1 n6 n12; wait 1; drop 10; deploy-large 1 n1 n6 n12; wait 2; deploy-large 2 n6; wait 2; "
        "heal; split n3 n4; deploy-large 1 n1; wait 2; heal; deploy 1 n1; wait 2; "
        "stop n5; deploy 2 n6; start n5; deploy-large 2 n6; lose n2 n9; deploy-large 1 n12"
    ),
    "entry-host-recreated": "lan 2; put-entry 1 n2; recreate n2",
    "entry-host-pruned-early": "lan 2; put-entry 1 n1; scale-down n1; prune n2",
    "entry-host-lost-in-shutdown": "lan 3; put-entry 1 n3; wait 1.8; scale-down n1 n2 n3; start n2",
    "entry-in-site-without-uplink": (
        "lan 3 dc2=n2,n3; put-entry 3 n2; wait 0.5; leave n2; wait 27.9; stop n3; split n3; start n3"
    ),
    "deleted-entry-in-warm-pool": (
        "lan 3 seeded; put-entry 1 n1; wait 3; scale-down n1; wait 15; delete-entry 1 n2; wait 3; "
        "recreate n2; wait 25; recreate n3; wait 25; skip-days 45; wait 5; start n1"
    ),
    "outdated-entries-in-backup": (
        "lan 2 seeded; put-entry 1 n1; put-entry 2 n1; backup n1; delete-entry 1 n1; put-entry 2 n1; wait 3; "
        "skip-days 45; wait 5; restore n1"
    ),
    "restored-after-its-replacement": (
        "lan 2 seeded; backup n1; restart n1; recreate n1; wait 24; split n1; restore n1; wait 26; heal; wait 40"
    ),
    "restart-without-only-peer": "lan 2 dc2=n2; put-entry 1 n1; lose n2; split n2; start n2; wait 25; wait 30",
    "late-network-then-outage": (
        "lan 3 drill reap-after=3600 ephemeral=n1,n3 bystander=n2; lose n2; split n2; start n2; wait 8; heal"
    ),
    "job-retired-behind-a-cable": (
        "lan 4 ephemeral=n1 bystander=n3; split n3; deregister-all n1; wait 8; lose n1; wait 27; heal"
    ),
    "forgotten-during-a-suspension": (
        "lan 4 bystander=n2; pause n2; split n2; leave n1; lose n1; wait 70; add; wait 6; heal; resume n2"
    ),
    "expected-in-one-of-two-sites": "lan 2 drill dc2=n2; expect web n1",
    "cleared-after-a-fast-clock": (
        "lan 1 drill ephemeral=n1; clock-ahead 8 n1; expect web n1; clock-behind 8 n1; clear-expectation web n1"
    ),
    "late-return-from-maintenance": (
        "lan 3; enter-maintenance n1 n2 n3; wait 11; scale-down n1 n2 n3; start n1 n2; wait 55"
    ),
}
NAMED = {name: History.parse(text) for name, text in _TEXTS.items()}
