// The timeline's lanes for services, one for each datacenter, and for the checks of nodes. See lanes.js for the arguments.

import { describeCounts } from "./checks.js";
import { datacenterOf } from "./datacenter.js";
import { Lanes } from "./lanes.js";
import { summaryText } from "./prose.js";
import { CatalogReplay } from "./replay.js";
import { isLoss } from "./rows.js";
import { NOT_COUNTED, serviceKey } from "./verdicts.js";

/**
 * Return a copy of the journal in which no external node shares its name with a node of another datacenter.
 * A renamed item keeps the former name as `ownName`.
 */
export function withUniqueNames(journal, cluster) {
  const members = [...cluster.members.values()];
  const memberNames = new Set(members.map((member) => `${member.name}/${datacenterOf(member)}`));
  // A datacenter that no longer exists may have been renamed, so it is no evidence of a second node.
  const existing = new Set([...members, ...journal.nodes].map(datacenterOf));
  const isLocated = (item) => item.node && item.datacenter && existing.has(datacenterOf(item));
  const places = new Map(members.map((member) => [member.name, new Set([datacenterOf(member)])]));
  for (const item of [...journal.nodes, ...journal.earlier, ...journal.catalog.entries].filter(isLocated)) {
    places.set(item.node, (places.get(item.node) ?? new Set()).add(datacenterOf(item)));
  }
  const rename = (item) => {
    const isShared = isLocated(item) && places.get(item.node).size > 1 && !memberNames.has(`${item.node}/${datacenterOf(item)}`);
    return isShared ? { ...item, ownName: item.node, node: `${item.node}.${datacenterOf(item)}` } : item;
  };
  const catalog = { ...journal.catalog, entries: journal.catalog.entries.map(rename) };
  const feeds = journal.feeds.map((feed) => (feed === journal.catalog ? catalog : feed));
  return { ...journal, catalog, feeds, nodes: journal.nodes.map(rename), earlier: journal.earlier.map(rename) };
}

/** Return the external node that has a name in the result of `withUniqueNames`, if there is one. */
export function externalNodeOf(name, datacenter, external) {
  if (!datacenter) return undefined;
  const suffix = `.${datacenter}`;
  const ownName = name.endsWith(suffix) ? name.slice(0, -suffix.length) : name;
  return external.inDatacenter(name, datacenter) ?? external.inDatacenter(ownName, datacenter);
}

/** Return the datacenter of each node by name, including the nodes that only the journal still knows. */
export function nodeDatacenters(journal, cluster) {
  const members = [...cluster.members.values()];
  const located = [
    ...[...journal.earlier, ...journal.catalog.entries].filter((entry) => entry.datacenter).map((entry) => [entry.node, datacenterOf(entry)]),
    ...journal.members.entries.filter((entry) => entry.datacenter).map((entry) => [entry.name, datacenterOf(entry)]),
    ...members.map((member) => [member.name, datacenterOf(member)]),
    ...journal.nodes.map((node) => [node.node, datacenterOf(node)]),
  ];
  const datacenters = new Map(located);
  const names = new Set(datacenters.values());
  if (names.size === 1) {
    const [only] = names;
    for (const entry of [...journal.earlier, ...journal.catalog.entries]) datacenters.set(entry.node, only);
  }
  return datacenters;
}

/** Return the lanes. `datacenters` is the result of `nodeDatacenters`. */
export function serviceLanes(rows, { journal, cluster, datacenters }, range) {
  const lanes = new ServiceLanes(range, journal.verdicts);
  const failed = [...cluster.members.values()].filter((member) => member.status === "failed");
  const unconfirmed = new Set(failed.filter((member) => cluster.isUnconfirmed(member)).map((member) => member.name));
  const present = { nodes: journal.nodes, verdicts: journal.verdicts, isOnlyPassing: journal.isOnlyPassing, datacenters, unconfirmed };
  const nodeLane = (node, row) => Object.assign(lanes.add(`node/${node}`, `${node} (node)`, row), { node, datacenter: datacenters.get(node) });
  const known = rows.filter(({ event }) => event.at >= range.wholeSince);
  const entries = known.map(({ event }) => event);
  // Changes may have gone unrecorded during a gap, so the time after the last one is reconstructed separately.
  const resumed = entries.findLastIndex((entry) => entry.until);
  let catalog;
  const rewind = (index, at) => {
    const before = catalog;
    catalog = new CatalogReplay(present, entries.slice(index));
    restoreLosses(catalog, [...journal.earlier, ...entries.slice(0, index)], entries.slice(index));
    const current = new Map(catalog.services.map((service) => [service.key, service]));
    for (const service of before?.services ?? []) {
      if (!current.has(service.key)) lanes.setStatus(lanes.laneOf(service), null, at);
    }
    for (const service of current.values()) lanes.show(service, at);
    for (const node of (before ?? catalog).nodes) lanes.setStatus(nodeLane(node), catalog.nodeHealth(node), at);
  };
  rewind(0, range.wholeSince);
  known.forEach((row, index) => {
    const { event } = row;
    if (index === resumed) rewind(index, event.at);
    for (const service of new Set(catalog.apply(event))) lanes.show(service, event.at);
    if (row.kind === "service") {
      const names = [event.name, event.service].filter(Boolean); // a renamed instance concerns both services
      for (const name of names) lanes.laneOf(catalog.service(name, event.node), row).marks.push(row);
    } else if (row.kind === "check" && event.service_id) lanes.laneOf(catalog.service(row.subject, event.node), row);
    else if (row.kind === "check") lanes.setStatus(nodeLane(event.node, row), catalog.nodeHealth(event.node), event.at, row.detail);
  });
  lanes.conclude(catalog.services, journal);
  return lanes.list(false);
}

/** Mark the services that were lost before a replay begins and return during it. Those still lost have a verdict. */
function restoreLosses(catalog, before, during) {
  const returning = new Set(during.filter((entry) => entry.event === "service-register").map((entry) => catalog.service(entry.name, entry.node)));
  for (const entry of before.filter(({ kind }) => kind === "service")) {
    const service = catalog.service(entry.name, entry.node);
    service.loss = isLoss(entry) && returning.has(service) ? entry : null;
  }
}

class ServiceLanes extends Lanes {
  #range;
  #verdicts;
  #names;

  constructor(range, verdicts) {
    super(range);
    this.#range = range;
    this.#verdicts = new Map(verdicts.map((verdict) => [serviceKey(verdict.id, verdict.datacenter), verdict]));
    this.#names = new Map(verdicts.map((verdict) => [verdict.id, verdict.name]));
  }

  /** Return the lane of a service in a datacenter, and record an event in it. */
  laneOf({ key, name, datacenter }, row) {
    const lane = this.add(key, this.#names.get(name.toLowerCase()) ?? name, row);
    return Object.assign(lane, { service: lane.name, datacenter });
  }

  /** Draw the state of a `PastService` from some time on. */
  show(service, at) {
    const lane = this.laneOf(service);
    const { state } = service;
    if (state && service.datacenter === null) this.setStatus(lane, "unknown", at, "Its members were removed, and their datacenter is not recorded.");
    else this.setStatus(lane, state, at, service.isLost ? `Lost on ${service.loss.node}: ${service.loss.reason}` : describeCounts(service.counts));
  }

  /**
   * Give the node's verdicts the last word. `services` are the result of the replay.
   * A verdict that the replay does not reach is drawn from the time it was read, unless the node knows its start.
   */
  conclude(services, { expectations, readAt }) {
    for (const [key, verdict] of this.#verdicts) {
      const lane = this.laneOf({ ...verdict, key });
      const state = verdict.state === NOT_COUNTED ? undefined : verdict.state;
      if (verdict.lostAt) lane.loss = verdict;
      if (lane.open?.status === state) continue;
      const from = verdict.lostAt ?? this.#missingSince(verdict, services, expectations.get(verdict.id)) ?? readAt;
      this.setStatus(lane, state, Math.max(from, this.#lastChange(lane)), summaryText(verdict.summary));
    }
    for (const service of services.filter(({ key, isLost }) => isLost && !this.#verdicts.has(key))) {
      const lane = this.laneOf(service);
      this.setStatus(lane, "unknown", lane.open.from, "It was lost, and has been retired since. The journal does not record when.");
    }
  }

  /** Return since when a service has had no instance where it is expected, or null if that is not its state. */
  #missingSince({ id, state, datacenter }, services, expectation) {
    if (!expectation || state !== "down") return null;
    // An instance whose datacenter is not recorded may have been in this one.
    const isElsewhere = (service) => expectation.datacenters.includes(datacenter) && ![datacenter, null].includes(service.datacenter);
    const namesakes = services.filter((service) => service.name.toLowerCase() === id && !isElsewhere(service));
    if (namesakes.some((service) => service.state)) return null;
    const from = Math.max(expectation.since, ...namesakes.map((service) => this.#lastChange(this.laneOf(service))));
    // Its last instance may have gone at any time before the range, because those entries are not loaded.
    return from < this.#range.since ? this.#range.wholeSince : from;
  }

  #lastChange(lane) {
    return lane.open?.from ?? lane.bars.at(-1)?.to ?? this.#range.wholeSince;
  }
}
