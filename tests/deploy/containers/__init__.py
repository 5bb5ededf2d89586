"""The container guides, run under a real kubelet and a real Docker engine. `make test-packages` runs these tests.

Read `sandbox` first, which keeps both away from this machine. `kubernetes.sh` and `docker.sh` start them inside it,
`stand_ins` supplies what a cloud would, and `images` builds what a registry would.
"""
