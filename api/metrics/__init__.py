"""Metrics in the formats of Prometheus, Nomad and Consul."""
