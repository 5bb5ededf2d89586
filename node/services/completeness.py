"""Which instances of one node lack a check here, and what status they have in the meantime.

A scope (a service, or the node itself) is *complete* while the checks held for it match its manifest
(`protocol.catalog.manifest`). Without a manifest, as from an older node, it always is. An incomplete scope has a
*pending status*, which is the worst of the following since it was last complete:

    event                                        status
    the service is new here                      critical
    a check is dropped without a tombstone       critical
    a check is removed or registered anew        the status that the check had
    another manifest arrives                     the status in the manifest

So an instance never looks healthier for lack of a check, and one that stays healthy while its checks are added, removed
or replaced does not flap. Completeness depends on the facts alone, so nodes with the same facts give the same answer.
"""

from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.manifest import NODE_SCOPE, CheckDigests, Manifest, worst


class Completeness:
    """The manifests and check tokens of one node. Each change returns the scopes whose pending status may differ."""

    __slots__ = ("_digests", "_is_external", "_manifests", "_pending")

    def __init__(self, *, is_external: bool) -> None:
        self._is_external = is_external
        self._digests = CheckDigests()
        self._manifests: dict[str, tuple[Manifest, ...]] = {}
        """By scope. An external service has one from each member that holds it, and matching any is enough."""
        self._pending: dict[str, CheckStatus] = {}

    @property
    def has_node_manifest(self) -> bool:
        """Whether the manifest of the node's own checks is held."""
        return NODE_SCOPE in self._manifests

    def pending_status(self, scope: str) -> CheckStatus:
        """Return the status of what a scope lacks; passing if it is complete."""
        return self._pending.get(scope, CheckStatus.PASSING)

    def put_check(self, id: str, check: Check | None, token: int, *, is_lost: bool) -> list[str]:
        """Add, replace or (with None) remove a check; `is_lost` means that no tombstone removed it."""
        before = self._digests.put(id, check, token)
        risks = {} if check is None else {check.service_id: CheckStatus.PASSING}
        if before is not None:
            stays = check is not None and check.service_id == before.scope
            if stays and token == before.token:
                return []
            if check is None and is_lost:
                risks[before.scope] = CheckStatus.CRITICAL
            elif not (stays and self._is_external):  # there the token changes with each new status
                risks[before.scope] = before.status
        if self._is_external and NODE_SCOPE in risks:
            risks = {
                scope: worst((risks[NODE_SCOPE], risks.get(scope, CheckStatus.PASSING))) for scope in self._manifests
            }
        return self._evaluate(risks)

    def put_manifests(self, scope: str, manifests: tuple[Manifest, ...], *, is_unknown: bool) -> list[str]:
        """Set the manifests of a scope; `is_unknown` means that the service is new, or the node's manifest was lost."""
        before = self._manifests.pop(scope, ())
        if manifests:
            self._manifests[scope] = manifests
        if is_unknown:
            scopes = (scope, *self._manifests) if scope == NODE_SCOPE else (scope,)
            return self._evaluate(dict.fromkeys(scopes, CheckStatus.CRITICAL))
        return self._evaluate({scope: worst(manifest.status for manifest in manifests if manifest not in before)})

    def _evaluate(self, risks: dict[str, CheckStatus]) -> list[str]:
        """Compare scopes with their manifests; those that are incomplete become at least as bad as their risk."""
        if NODE_SCOPE in risks:
            self._update(NODE_SCOPE, risks[NODE_SCOPE])
            if NODE_SCOPE not in self._pending:  # services may have been waiting for it
                risks = dict.fromkeys(self._pending, CheckStatus.PASSING) | risks
        for scope, risk in risks.items():
            self._update(scope, risk)
        return list(risks)

    def _update(self, scope: str, risk: CheckStatus) -> None:
        manifests = self._manifests.get(scope)
        if manifests is None or any(self._matches(scope, manifest) for manifest in manifests):
            self._pending.pop(scope, None)
        else:
            self._pending[scope] = worst((self.pending_status(scope), risk))

    def _matches(self, scope: str, manifest: Manifest) -> bool:
        if self._is_external:
            return manifest.digest == self._digests.external_digest(scope)
        if manifest.digest != self._digests.digest(scope):
            return False
        if scope == NODE_SCOPE:
            return True
        node_stamp = max((held.node_stamp for held in self._manifests.get(NODE_SCOPE, ())), default=0)
        return NODE_SCOPE not in self._pending and node_stamp >= manifest.node_stamp
