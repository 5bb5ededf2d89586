"""What an embedding program sees with standard logging."""

import logging

from shoal.node.process.log import log_event


def test_event_names_its_subject_and_keeps_its_fields(caplog):
    log_event(logging.getLogger("shoal.member"), logging.WARNING, "member-failed", name="n2", note="100% gone\n")
    (record,) = caplog.records
    assert logging.Formatter().format(record) == 'member-failed name=n2 note="100% gone\\n"'
    assert record.fields == {"event": "member-failed", "name": "n2", "note": "100% gone\n"}
