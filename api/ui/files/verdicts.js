// The present state of each service in each datacenter. The node makes the judgment, as it does for `shoal status`,
// and sends it with its service list. Names that differ only in case are one service.

import { HEALTH } from "./checks.js";
import { readTime } from "./time.js";

/** The states of a service, in the order in which lists show them. */
export const SERVICE_STATES = ["down", "unknown", "degraded", "maintenance", "passing"];
/** A service has the state of its worst datacenter. Maintenance in one does not hide that it passes in another. */
const WORST_FIRST = ["down", "unknown", "degraded", "passing", "maintenance"];
/** The state of a service that has no passing instance, but is no problem: see `shoal expect`, for example. */
export const NOT_COUNTED = "uncounted";

/** Return the identity of a service in a datacenter. */
export const serviceKey = (name, datacenter) => JSON.stringify([name.toLowerCase(), datacenter]);

/**
 * Return a verdict for each service and datacenter in a response of /v1/cluster/services.
 *
 * It has the service's `id` in lowercase, its `name` to show and all its `spellings`; the `datacenter`; the `state`;
 * `counts` of instances by health; `tags`, `requiredTags` and maintenance `reasons`; and for a problem its `summary`,
 * and `lostAt` if the service is lost.
 */
export function readVerdicts({ services, datacenters, problems = [] }) {
  const verdicts = new Map();
  const verdictFor = (name, datacenter) => {
    const key = serviceKey(name, datacenter);
    if (!verdicts.has(key)) verdicts.set(key, emptyVerdict(name.toLowerCase(), datacenter));
    return verdicts.get(key);
  };
  const spellings = new Map();
  for (const service of services) {
    const id = service.name.toLowerCase();
    spellings.set(id, [...spellings.get(id) ?? [], service.name]);
    for (const part of service.by_datacenter ?? [service]) add(verdictFor(id, part.datacenter ?? datacenters[0]), part);
  }
  for (const { name, datacenter, state, summary, lost_at: lostAt } of problems) {
    Object.assign(verdictFor(name, datacenter), { state, summary, lostAt: lostAt && readTime(lostAt) });
  }
  for (const verdict of verdicts.values()) {
    verdict.spellings = spellings.get(verdict.id) ?? [];
    verdict.name = verdict.spellings.length === 1 ? verdict.spellings[0] : verdict.id;
  }
  return [...verdicts.values()];
}

function emptyVerdict(id, datacenter) {
  const counts = Object.fromEntries(HEALTH.map((status) => [status, 0]));
  return { id, datacenter, counts, tags: [], requiredTags: [], reasons: [], state: null, summary: "", lostAt: null };
}

function add(verdict, part) {
  const union = (one, other = []) => [...new Set([...one, ...other])];
  verdict.state = part.state;
  for (const status of HEALTH) verdict.counts[status] += part[status];
  verdict.counts.critical -= part.maintenance; // the API counts these instances as both
  verdict.tags = union(verdict.tags, part.tags);
  verdict.requiredTags = union(verdict.requiredTags, part.required_tags);
  verdict.reasons = union(verdict.reasons, part.maintenance_reasons);
}

/** Return the state of each service's worst datacenter, by its ID. */
export function worstStates(verdicts) {
  const worst = new Map();
  for (const { id, state } of verdicts) {
    worst.set(id, WORST_FIRST.find((one) => one === state || one === worst.get(id)));
  }
  return worst;
}
