"""The event bus: user events and changes to members, services and checks, numbered and kept in a bounded history.

Read `event` (the event types) and then `bus` (publishing, subscribing and replay). `member_times` is a subscriber that
feeds the failure detector's metrics.
"""
