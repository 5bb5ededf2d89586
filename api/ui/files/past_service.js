// A service in one datacenter at some moment in the past. The node judges only the present, so this repeats its rules
// (api/facade/status/tally.py and services.py) for the timeline.

const hasTag = ({ tags }, wanted) => tags?.some((tag) => tag.toLowerCase() === wanted);

export class PastService {
  /** The number of instances in each state. */
  counts = { passing: 0, warning: 0, critical: 0, unreachable: 0, maintenance: 0 };
  /** The latest entry about its instances, if that entry is a loss. */
  loss = null;
  #instances = new Set();
  #requiredTags;

  /** `datacenter` is null if its nodes are no longer listed, and the journal does not say where they were. */
  constructor(key, name, datacenter, requiredTags) {
    this.key = key;
    this.name = name;
    this.datacenter = datacenter;
    this.#requiredTags = requiredTags.map((tag) => tag.toLowerCase());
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
    if (!passing && !warning) return outage;
    if (!this.#requiredTags.length) return warning || critical || unreachable ? "degraded" : "passing";

    const usable = [...this.#instances].filter(({ status }) => status === "passing" || status === "warning");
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
    const failsInEveryRole = (all) => !isCandidate(all) && all.every(({ status }) => status === "critical");
    return [...byNode.values()].some((all) => all[0].isNodeFailing || failsInEveryRole(all));
  }
}
