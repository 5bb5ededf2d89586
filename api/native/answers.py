"""All response types of the native API in one namespace."""

# ruff: noqa: F403
from shoal.api.answers.debug import *
from shoal.api.answers.events import *
from shoal.api.answers.journal import *
from shoal.api.answers.members import *
from shoal.api.answers.messaging import *
from shoal.api.answers.security import *
from shoal.api.answers.services import *
from shoal.api.answers.status import *
from shoal.api.answers.times import *
