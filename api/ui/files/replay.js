// The health of services in the past. The journal holds only changes, and whether a failing check was an outage also
// depends on the instances that did not change. So start from the current catalog, undo the entries, and replay them.

import { HEALTH, serviceHealth } from "./checks.js";
import { isMaintenanceId } from "./rows.js";

/** The owner of node checks, in place of an instance ID. */
const NODE = "";
/** The node check that mirrors a member's status. The journal has only the member's entries. */
const MEMBER_CHECK = "serfHealth";

export class CatalogReplay {
  /** By node name: `instances` by ID, and the statuses of `checks` by owner and ID. */
  #nodes = new Map();
  /** By service name: the number of instances in each state. */
  #counts = new Map();

  /** Reconstruct the catalog before `entries` (oldest first), given the `nodes` after them. */
  constructor(nodes, entries) {
    for (const { node, service_names: names, failing_checks: checks } of nodes) {
      for (const check of checks) this.#setCheck(node, check.service_id, check.id, check.status);
      for (const [id, service] of Object.entries(names)) this.#setInstance(node, id, service);
    }
    for (const entry of entries.toReversed()) this.#set(entry, entry.previous, entry.event !== "service-register");
  }

  /** Apply an entry, and return the names of the services that it affects. */
  apply(entry) {
    return this.#set(entry, entry.status, entry.event !== "service-deregister");
  }

  get services() {
    return [...this.#counts.keys()];
  }

  get nodes() {
    return [...this.#nodes.keys()];
  }

  /** Return a service's instance counts and its health, which is null if it has no instances. */
  service(name) {
    const counts = this.#counts.get(name) ?? {};
    return { counts, health: HEALTH.some((status) => counts[status]) ? serviceHealth(counts) : null };
  }

  /** Return the state of a node's own checks, regardless of its member status. */
  nodeHealth(name) {
    return worst([...this.#node(name).checks.get(NODE) ?? []].filter(([id]) => id !== MEMBER_CHECK).map(([, status]) => status));
  }

  #set({ kind, node, name, id, service_id: owner = NODE }, status, isRegistered) {
    if (kind === "member") return this.#setCheck(name, NODE, MEMBER_CHECK, status === "failed" ? "critical" : null);
    if (kind === "check") return this.#setCheck(node, owner, id, status);
    return kind === "service" ? this.#setInstance(node, id, isRegistered ? name : null) : [];
  }

  #node(name) {
    if (!this.#nodes.has(name)) this.#nodes.set(name, { instances: new Map(), checks: new Map() });
    return this.#nodes.get(name);
  }

  /** A node check counts for every instance on that node, as it does in health queries. */
  #setCheck(node, owner, id, status) {
    const { instances, checks } = this.#node(node);
    if (!checks.has(owner)) checks.set(owner, new Map());
    if (status) checks.get(owner).set(id, isMaintenanceId(id) ? "maintenance" : status);
    else checks.get(owner).delete(id);
    return (owner === NODE ? [...instances.keys()] : [owner]).flatMap((one) => this.#setInstance(node, one, instances.get(one)?.service));
  }

  /** Count an instance under its current state, or remove it if there is no `service`. */
  #setInstance(node, id, service) {
    const { instances, checks } = this.#node(node);
    const before = instances.get(id);
    if (before) this.#counts.get(before.service)[before.status] -= 1;
    if (service) {
      const status = worst([NODE, id].flatMap((owner) => [...checks.get(owner)?.values() ?? []]));
      if (!this.#counts.has(service)) this.#counts.set(service, Object.fromEntries(HEALTH.map((one) => [one, 0])));
      this.#counts.get(service)[status] += 1;
      instances.set(id, { service, status });
    } else instances.delete(id);
    return [before?.service, service].filter(Boolean);
  }
}

/** Maintenance overrides failing checks. */
function worst(statuses) {
  return ["maintenance", "critical", "warning"].find((status) => statuses.includes(status)) ?? "passing";
}
