// A service in one datacenter at some moment in the past. The node judges only the present, so this repeats its rules
// (tally.py, services.py and roles.py in api/facade/status/) for the timeline.

const hasTag = ({ tags }, wanted) => tags?.some((tag) => tag.toLowerCase() === wanted);

const areDisjoint = (instances) => {
  const tags = instances.flatMap((one) => [...new Set(one.tags?.map((tag) => tag.toLowerCase()))]);
  return instances.every((one) => one.tags?.length) && new Set(tags).size === tags.length;
};

export class PastService {
  /** The number of instances in each state. */
  counts = { passing: 0, warning: 0, critical: 0, unreachable: 0, maintenance: 0 };
  /** The latest entry about its instances, if that entry is a loss. */
  loss = null;
  #instances = new Set();
  #requiredTags;
  /** The statuses with which DNS returns an instance. */
  #usableStatuses;

  /** `datacenter` is null if its nodes are no longer listed, and the journal does not say where they were. */
  constructor(key, name, datacenter, { requiredTags, isOnlyPassing }) {
    this.key = key;
    this.name = name;
    this.datacenter = datacenter;
    this.#requiredTags = requiredTags.map((tag) => tag.toLowerCase());
    this.#usableStatuses = isOnlyPassing ? ["passing"] : ["passing", "warning"];
  }

  /** Count an instance. It has a `status`, a `node`, `isNodeFailing`, and `tags` if they are known. */
  add(instance) {
    this.#instances.add(instance);
    this.counts[instance.status] += 1;
  }

  remove(instance) {
    if (this.#instances.delete(instance)) this.counts[instance.status] -= 1;
  }

  get isLost() {
    return !!this.loss && !this.#instances.size;
  }

  /** The state that status would have reported, or null if there was no such service. */
  get state() {
    const { passing, warning, critical, unreachable } = this.counts;
    if (!this.#instances.size) return this.loss && "down";
    if (!passing && !warning && !critical && !unreachable) return this.loss ? "down" : "maintenance";
    const outage = unreachable ? "unknown" : "down";
    if (!this.#usableStatuses.some((status) => this.counts[status])) return outage;
    if (!this.#requiredTags.length) return warning || critical || unreachable ? "degraded" : "passing";

    const usable = [...this.#instances].filter(({ status }) => this.#usableStatuses.includes(status));
    const lacksRole = this.#requiredTags.some((tag) => !usable.some((instance) => hasTag(instance, tag)));
    if (lacksRole) return usable.every(({ tags }) => tags) ? outage : "unknown";
    return warning || unreachable || this.#hasFailureBesidesRoles() ? "degraded" : "passing";
  }

  /** A critical instance is only on standby, if its node passes in another role, or has no other and waits for this one. */
  #hasFailureBesidesRoles() {
    const byNode = new Map();
    for (const instance of this.#instances) {
      if (instance.status !== "maintenance") byNode.set(instance.node, [...byNode.get(instance.node) ?? [], instance]);
    }
    const isCandidate = (all) => all.length === 1 && this.#requiredTags.some((tag) => hasTag(all[0], tag));
    const hasFailure = (all) => all.some(({ status }) => status === "critical") && !isCandidate(all) && !this.#passesInOtherRoles(all);
    return [...byNode.values()].some((all) => all[0].isNodeFailing || hasFailure(all));
  }

  /** A node must have registered several roles equally often, and pass that many times. */
  #passesInOtherRoles(instances) {
    const passing = instances.filter(({ status }) => status === "passing").length;
    if (instances.some(({ tags }) => !tags)) return passing > 0; // the history has no tags
    const roles = new Map();
    for (const instance of instances) {
      const role = this.#requiredTags.filter((tag) => hasTag(instance, tag)).join();
      roles.set(role, [...roles.get(role) ?? [], instance]);
    }
    const counts = new Set([...roles.values()].map((group) => (areDisjoint(group) ? 1 : group.length)));
    return roles.size > 1 && counts.size === 1 && passing >= Math.max(...counts);
  }
}
