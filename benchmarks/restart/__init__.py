"""The lookups that fail on a host while its agent restarts. Read `clients`, `rollout` and `command` in that order."""
