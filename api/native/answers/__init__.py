"""The JSON response types of the native API. The handlers, the client and the OpenAPI document all use them.

Times are RFC 3339 in UTC (`Moment`), and durations are in seconds (`_s`). Fields in Unix seconds remain until 1.0.
"""

# ruff: noqa: F403
from shoal.api.native.answers.debug import *
from shoal.api.native.answers.events import *
from shoal.api.native.answers.journal import *
from shoal.api.native.answers.members import *
from shoal.api.native.answers.messaging import *
from shoal.api.native.answers.security import *
from shoal.api.native.answers.services import *
from shoal.api.native.answers.status import *
from shoal.api.native.answers.times import *
