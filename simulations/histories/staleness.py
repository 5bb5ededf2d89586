"""How a view differs from what a member really offers."""

from shoal.simulations.histories.answers import show
from shoal.simulations.histories.truth import Member
from shoal.simulations.histories.view import View, show_lookup
from shoal.simulations.operations.machine import CHANGING_SERVICE, DEPLOYED_SERVICE, SHARED_SERVICE


def find_stale(view: View, member: Member) -> str:
    """Describe how a view differs from what a listed member has registered, if it does."""
    if (tag := view.members[member.id].tag) != member.tag:
        return f"the tag of {member.name} is {tag!r} instead of {member.tag!r}"
    usable = member.usable_services
    for service in (SHARED_SERVICE, member.service, CHANGING_SERVICE):
        found = view.lookups[service]["DNS"]
        is_passing = service in usable
        if (member.host in (found or ())) != is_passing:
            return f"{service} has {show_lookup(found)}, and should {'include' if is_passing else 'lack'} {member.host}"
    return ""


def find_stale_instances(view: View, member: Member) -> str:
    """Describe how a view differs from what a listed member has deployed, if it does."""
    listed = view.answers[DEPLOYED_SERVICE].of(member.id) if view.answers else frozenset()
    passing = set() if member.is_in_maintenance else set(member.instances[DEPLOYED_SERVICE])
    if lacking := passing - listed:
        return f"{DEPLOYED_SERVICE} lacks {show(lacking)}"
    return f"{DEPLOYED_SERVICE} still has {show(surplus)}" if (surplus := listed - passing) else ""


def is_current(view: View, member: Member) -> bool:
    """Return whether a view lists a member as live, with exactly what it offers."""
    return member.id in view.live and not find_stale(view, member) and not find_stale_instances(view, member)
