"""A Flask app under gunicorn, in which every worker is a cluster member.

    pip install flask gunicorn
    shoal keys new cluster.key
    shoal agent --bind 127.0.0.1:7946 --key-file cluster.key   # the seed, in another terminal
    SEEDS=127.0.0.1:7946 gunicorn --workers 4 --bind 127.0.0.1:8001 --pythonpath examples flask_app:app

Each worker starts its node when it imports this module, after the fork. With gunicorn's --preload the import happens
before the fork, and the workers cannot use the node. In that case, start it in the `post_fork` hook instead.
"""

import os
import time

from flask import Flask

import shoal
from shoal import blocking

cluster = blocking.Cluster(
    shoal.Config.lan(
        name="web", bind="127.0.0.1:0", join=os.environ.get("SEEDS", "").split(),
        key_file=os.environ.get("KEY_FILE", "cluster.key"),
    ),
    is_temporary=True,
).start()  # fmt: skip
app = Flask(__name__)


@app.get("/members")
def members() -> dict[str, str]:
    """Return each member's status."""
    return {member.name: member.status.value for member in cluster.members()}


@app.get("/slow")
def slow() -> dict[str, str]:
    """Sleep for ten seconds. Sleeping releases the GIL, so the node's thread keeps responding to probes."""
    time.sleep(10)
    return members()
