"""Datacenter names ignore case, as in DNS, so the members of one datacenter may spell its name differently."""

from collections.abc import Iterable


def distinct_datacenters(names: Iterable[str], preferred: Iterable[str] = ()) -> list[str]:
    """Return one spelling of each datacenter: the preferred names in their order, and then the others, sorted.

    Among the others, the spelling that sorts first is chosen, so the result does not depend on the order of `names`.
    """
    spellings: dict[str, str] = {}
    for name in (*preferred, *sorted(names)):
        spellings.setdefault(name.lower(), name)
    return list(spellings.values())
