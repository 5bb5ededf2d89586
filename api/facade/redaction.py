"""Removes what may be secret from the settings and the log, for a support bundle.

Keys and tokens are never logged. But a handler's command line or URL can contain a credential, and so can the output
of a script or a check, the reason why a check failed, or an error that quotes a configuration file.
"""

import logging
from copy import copy
from typing import Any, Final

from shoal.api.facade.log import TEMPLATE
from shoal.node.config.config import SETTINGS, Config
from shoal.node.config.display import value_as_json
from shoal.node.config.schema import Kind
from shoal.node.process.log import FIELDS
from shoal.protocol.url_mask import MASK

VERBATIM_LOGGERS: Final = frozenset(
    f"shoal.{name}"
    for name in ("address", "driver", "events", "join", "license", "member", "node", "state", "stream", "trace")
)
"""Loggers that never quote such text. Messages of all others lose their arguments."""
MASKED_FIELDS: Final = frozenset({"error", "output", "reason"})


def redacted_settings(config: Config) -> dict[str, Any]:
    """Return the settings as JSON values, with one mask in place of each handler."""
    settings = {}
    for setting in SETTINGS:
        value = getattr(config, setting.key)
        is_handlers = setting.kind is Kind.HANDLERS
        settings[setting.key] = [MASK] * len(value) if is_handlers else value_as_json(setting.kind, value)
    return settings | {"handlers": [MASK] * len(config.handlers)}


def redact_record(record: logging.LogRecord) -> logging.LogRecord:
    """Return a record from `LogHistory` in a form that is safe to share."""
    if record.name in VERBATIM_LOGGERS:
        return record
    redacted = copy(record)
    fields = getattr(record, FIELDS)
    redacted.msg = getattr(record, TEMPLATE)
    setattr(redacted, FIELDS, {key: MASK if key in MASKED_FIELDS else value for key, value in fields.items()})
    return redacted
