"""Dissemination.

Read `broadcast_queue`, then `gossiper`, which sends from it. Facts have two more routes: `direct_facts` in a small
cluster, and `fact_push` for large facts and bursts.
"""
