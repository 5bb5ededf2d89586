"""Dissemination. Read `broadcast_queue`, then `gossiper`, which sends from it, then `fact_push` for large facts."""
