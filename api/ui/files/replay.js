// The health of services in the past. The journal holds only changes, and whether a failing check was an outage also
// depends on the instances that did not change. So start from the current catalog, undo the entries, and replay them.

import { PastService } from "./past_service.js";
import { isLoss, isMaintenanceId, memberStatus } from "./rows.js";
import { serviceKey } from "./verdicts.js";

/** The owner of node checks, in place of an instance ID. */
const NODE = "";
/** The node check that mirrors a member's status. The journal has only the member's entries. */
const MEMBER_CHECK = "serfHealth";
const MEMBER_CHECK_STATUSES = { failed: "critical", unknown: "unreachable" };
/** The agent's own metrics service, which does not count on a failing node. */
const METRICS_ID = "shoal-metrics";

export class CatalogReplay {
  /** By node name: `instances` by ID, and the statuses of `checks` by owner and ID. */
  #nodes = new Map();
  /** By `serviceKey`. */
  #services = new Map();
  #datacenters;
  #requiredTags;
  #isOnlyPassing;
  /** The tags that an instance has from an entry on. The journal has none, so only the latest definition's are known. */
  #tagsAfter = new Map();

  /**
   * Reconstruct the catalog before `entries`, which are oldest first, from the present: its `nodes` and `verdicts`,
   * the `datacenters` by node name, the names of the members whose failure is `unconfirmed`, and `isOnlyPassing`.
   */
  constructor({ nodes, verdicts, datacenters, unconfirmed, isOnlyPassing }, entries) {
    this.#isOnlyPassing = isOnlyPassing;
    this.#datacenters = datacenters;
    this.#requiredTags = new Map(verdicts.map((one) => [serviceKey(one.id, one.datacenter), one.requiredTags]));
    for (const { node, service_names: names, service_tags: tags = {}, failing_checks: checks } of nodes) {
      for (const check of checks) this.#setCheck(node, check.service_id, check.id, check.status);
      if (unconfirmed.has(node)) this.#setCheck(node, NODE, MEMBER_CHECK, "unreachable");
      for (const [id, name] of Object.entries(names)) this.#setInstance(node, id, { name, tags: Object.hasOwn(tags, id) ? tags[id] : null });
    }
    for (const entry of entries.toReversed()) this.#undo(entry);
  }

  /** Apply an entry, and return the services that it affects. */
  apply(entry) {
    const { kind, node, name, id, service_id: owner = NODE } = entry;
    if (kind === "member") return this.#setMember(name, memberStatus(entry).after);
    if (kind === "check") return this.#setCheck(node, owner, id, entry.status);
    if (kind !== "service") return [];
    const isRegistered = entry.event !== "service-deregister";
    const service = this.service(name, node);
    service.loss = isLoss(entry) ? entry : null;
    return [service, ...this.#setInstance(node, id, isRegistered && { name, tags: this.#tagsAfter.get(entry) })];
  }

  #undo(entry) {
    const { kind, node, name, id, service_id: owner = NODE } = entry;
    if (kind === "member") this.#setMember(name, memberStatus(entry).before);
    else if (kind === "check") this.#setCheck(node, owner, id, entry.previous);
    else if (kind === "service") {
      this.#tagsAfter.set(entry, this.#node(node).instances.get(id)?.tags);
      this.#setInstance(node, id, entry.event !== "service-register" && { name: entry.service ?? name, tags: null });
    }
  }

  get services() {
    return [...this.#services.values()];
  }

  get nodes() {
    return [...this.#nodes.keys()];
  }

  /** Return a service in the datacenter of a node. */
  service(name, node) {
    const datacenter = this.#datacenters.get(node) ?? null;
    const key = serviceKey(name, datacenter);
    if (!this.#services.has(key)) {
      const rules = { requiredTags: this.#requiredTags.get(key) ?? [], isOnlyPassing: this.#isOnlyPassing };
      this.#services.set(key, new PastService(key, name, datacenter, rules));
    }
    return this.#services.get(key);
  }

  /** Return the state of a node's own checks, regardless of its member status, or null if none is known. */
  nodeHealth(name) {
    const checks = [...this.#node(name).checks.get(NODE) ?? []].filter(([id]) => id !== MEMBER_CHECK);
    return checks.length ? worst(checks.map(([, status]) => status)) : null;
  }

  #node(name) {
    if (!this.#nodes.has(name)) this.#nodes.set(name, { instances: new Map(), checks: new Map() });
    return this.#nodes.get(name);
  }

  #setMember(name, status) {
    return this.#setCheck(name, NODE, MEMBER_CHECK, MEMBER_CHECK_STATUSES[status]);
  }

  /** A node check counts for every instance on that node, as it does in health queries. */
  #setCheck(node, owner, id, status) {
    const { instances, checks } = this.#node(node);
    if (!checks.has(owner)) checks.set(owner, new Map());
    if (status) checks.get(owner).set(id, isMaintenanceId(id) ? "maintenance" : status);
    else checks.get(owner).delete(id);
    return (owner === NODE ? [...instances.keys()] : [owner]).flatMap((one) => this.#setInstance(node, one, instances.get(one)));
  }

  /** Count an instance under its current state, or remove it if there is no `definition`. */
  #setInstance(node, id, definition) {
    const { instances, checks } = this.#node(node);
    const before = instances.get(id);
    before?.service.remove(before);
    instances.delete(id);
    if (!definition) return before ? [before.service] : [];

    const statusesOf = (owner) => [...checks.get(owner)?.values() ?? []];
    const { name, tags } = definition;
    const service = this.service(name, node);
    const isNodeFailing = worst(statusesOf(NODE)) !== "passing";
    const instance = { name, tags, service, node, isNodeFailing, status: worst([NODE, id].flatMap(statusesOf)) };
    instances.set(id, instance);
    if (!(isNodeFailing && id === METRICS_ID)) service.add(instance);
    return before ? [before.service, service] : [service];
  }
}

/** Maintenance overrides failing checks. The checks of an unreachable node may have changed. */
function worst(statuses) {
  return ["maintenance", "unreachable", "critical", "warning"].find((status) => statuses.includes(status)) ?? "passing";
}
