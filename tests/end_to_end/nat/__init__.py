"""Dial-only members behind real NAT, in network namespaces."""
