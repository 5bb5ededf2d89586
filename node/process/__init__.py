"""Process-wide concerns, on which the rest of `node` builds.

Logging: `log`, `log_queue`, `repeat_limit`. Lifecycle: `lifetime`, `service_nursery`, `keyboard_interrupt`,
`stop_signal`, `parent_death`, `init`, `systemd`. Fork safety for embedding programs: `inherited`, `inherited_loop`,
`green_threads`. Child processes: `program`, `interpreter`. Files: `presence`, `regular_file`. The agent's memory:
`function_annotations`, `startup_gc`.
"""
