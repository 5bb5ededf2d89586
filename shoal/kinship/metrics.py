"""kinship's metrics in the Prometheus text format."""

from dataclasses import asdict

from shoal.kinship.event import State
from shoal.kinship.run import Base

__all__ = ["prometheus_text"]

_LABEL_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})


def prometheus_text(cluster: Base) -> str:
    """Return the counters of `stats()` and the number of members in each state, labeled with the node's name."""
    node = f'node="{cluster.local.name.translate(_LABEL_ESCAPES)}"'
    counters = asdict(cluster.stats())
    states = [member.state for member in cluster.members()]
    health = {node: counters.pop("local_health")}
    members = {f'{node},state="{state.name.lower()}"': states.count(state) for state in State}
    families = [
        _family("local_health", "gauge", "Lifeguard's local health score; 0 is healthy.", health),
        *(
            _family(f"{name}_total", "counter", f"The {name} counter of stats().", {node: count})
            for name, count in counters.items()
        ),
        _family("members", "gauge", "Live members by state.", members),
    ]
    return "".join(families)


def _family(name: str, kind: str, description: str, samples: dict[str, int]) -> str:
    header = f"# HELP kinship_{name} {description}\n# TYPE kinship_{name} {kind}\n"
    return header + "".join(f"kinship_{name}{{{labels}}} {value}\n" for labels, value in samples.items())
