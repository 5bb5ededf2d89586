"""The command that starts another Python process of this installation.

The Debian package has its own Python, which `shoal` runs in isolated mode (`-I`), because PYTHONHOME and PYTHONPATH are
meant for the host's. Those variables stay in the environment, where script checks and handlers need them. A child that
runs Shoal's own code would inherit them too, so it has to be isolated as well.
"""

import sys
from typing import Final

PYTHON: Final = (sys.executable, "-I") if sys.flags.isolated else (sys.executable,)
