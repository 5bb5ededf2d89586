"""Metrics in Prometheus format (`prometheus`) and as Consul and Nomad report them (`telemetry`, `runtime`)."""
