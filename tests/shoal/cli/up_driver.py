"""`shoal up` with programs in place of the agents: `python -m tests.shoal.cli.up_driver COUNT DIR|- [once] [real]`."""

import sys
from dataclasses import replace
from pathlib import Path

from shoal.cli.up_screen import open_screen
from shoal.up.cluster import ClusterPlan, UpError, run_up


def main() -> None:
    """Exit as `shoal up` would."""
    count, base_dir, *rest = sys.argv[1:]
    directory = None if base_dir == "-" else Path(base_dir)
    command = (sys.executable, "-m", "tests.shoal.cli.fake_node")
    plan = ClusterPlan(int(count), "local", directory, "keep" in rest, "once" in rest)
    if "real" not in rest:
        plan = replace(plan, command=command, is_forked=False)
    try:
        code = run_up(plan, lambda: open_screen(is_silent=plan.once))
    except UpError as error:
        sys.exit(str(error))
    sys.exit(code)


if __name__ == "__main__":
    main()
