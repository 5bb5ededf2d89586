"""Scenarios in which members, or others with the cluster key, attack the cluster."""
