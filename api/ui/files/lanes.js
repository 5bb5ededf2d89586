// The timeline's lanes of status bars and marks.
//
// `rows` are described events up to the present, oldest first. `range` has the times `since` and `until` to show, and
// `wholeSince`, before which statuses are unknown.

import { describeCounts } from "./checks.js";
import { byName } from "./dom.js";
import { CatalogReplay } from "./replay.js";

/** A cluster up to this size shows a lane for every member, even one without events. */
const SMALL_CLUSTER = 12;
/** Orders the lanes, and the bars within one, so that a short outage is drawn on top of its neighbors. */
const SEVERITY = { maintenance: 1, suspect: 2, warning: 2, degraded: 2, failed: 3, critical: 3, down: 3 };
/** One change can take several entries, such as a service and its checks. The states in between get no bar. */
const SIMULTANEOUS_S = 0.02;

const severity = (bar) => SEVERITY[bar.status] ?? 0;

/** Return the members' lanes. */
export function memberLanes(rows, members, range) {
  const lanes = new Lanes(range);
  for (const row of rows) {
    const { event } = row;
    if (row.kind === "member") {
      const lane = lanes.add(event.id, event.name, row);
      if (!lane.bars.length) lanes.setStatus(lane, event.previous, range.wholeSince);
      if (lane.open?.status !== event.status) lanes.setStatus(lane, event.status, event.at, row.detail);
      if (row.symbol === "update") lane.marks.push(row);
    } else if (row.kind === "user" && !event.count) lanes.add(event.sender_id, event.sender, row).marks.push(row);
  }
  for (const member of members.values()) {
    const lane = lanes.add(member.id, member.name);
    // The member list has the last word, because a member that failed while this node was down may have no entry.
    const from = lane.bars.length || member.status !== "alive" ? Math.max(member.since || 0, lane.bars.at(-1)?.from ?? 0) : range.wholeSince;
    if (lane.open?.status !== member.status) lanes.setStatus(lane, member.status, from);
  }
  return lanes.list(members.size <= SMALL_CLUSTER);
}

/** Return a lane for each service, and for each node's own checks. `nodes` is the current catalog. */
export function serviceLanes(rows, nodes, range) {
  const lanes = new Lanes(range);
  const serviceLane = (service, row) => Object.assign(lanes.add(`service/${service}`, service, row), { service });
  const nodeLane = (node, row) => Object.assign(lanes.add(`node/${node}`, `${node} (node)`, row), { node });
  const known = rows.filter(({ event }) => event.at >= range.wholeSince);
  // Changes may have gone unrecorded during a gap, so the time after the last one is reconstructed separately.
  const resumed = known.findLastIndex(({ event }) => event.until);
  let catalog;
  const showService = (service, at) => {
    const { health, counts } = catalog.service(service);
    lanes.setStatus(serviceLane(service), health, at, describeCounts(counts));
  };
  const rewind = (index, at) => {
    const before = catalog;
    catalog = new CatalogReplay(nodes, known.slice(index).map(({ event }) => event));
    for (const service of (before ?? catalog).services) showService(service, at);
    for (const node of (before ?? catalog).nodes) lanes.setStatus(nodeLane(node), catalog.nodeHealth(node), at);
  };
  rewind(0, range.wholeSince);
  known.forEach((row, index) => {
    const { event } = row;
    if (index === resumed) rewind(index, event.at);
    for (const service of new Set(catalog.apply(event))) showService(service, event.at);
    if (row.kind === "service") serviceLane(row.subject, row).marks.push(row);
    else if (row.kind === "check" && event.service_id) serviceLane(row.subject, row);
    else if (row.kind === "check") lanes.setStatus(nodeLane(event.node, row), catalog.nodeHealth(event.node), event.at, row.detail);
  });
  return lanes.list(false);
}

/** Lanes under construction. */
class Lanes {
  #lanes = new Map();
  #range;

  constructor(range) {
    this.#range = range;
  }

  /** Return the lane with an ID, creating it if necessary, and record an event in it. */
  add(id, name, row) {
    if (!this.#lanes.has(id)) this.#lanes.set(id, { id, name, bars: [], marks: [], rows: [], open: null });
    const lane = this.#lanes.get(id);
    if (row && this.#isInRange(row)) lane.rows.push(row);
    return lane;
  }

  /** End a lane's current bar, and start another if there is a status. */
  setStatus(lane, status, at, detail = "") {
    const { open } = lane;
    if (open && open.status === status && open.detail === detail) return;
    if (open) open.to = at;
    if (open && lane.service && at - open.from < SIMULTANEOUS_S) lane.bars.pop();
    // Entries before the range are not loaded, so a bar that starts at `wholeSince` may have started at any time.
    lane.open = status ? { status, from: at, to: Infinity, detail, hasStart: at !== this.#range.wholeSince } : null;
    if (status) lane.bars.push(lane.open);
  }

  /** Return the lanes with an event or a problem in the time range, the worst first. `keepsQuiet` adds the others. */
  list(keepsQuiet) {
    const { since, until } = this.#range;
    return [...this.#lanes.values()]
      .map((lane) => {
        const bars = lane.bars.filter((bar) => bar.to >= since && bar.from <= until).sort((one, other) => severity(one) - severity(other));
        return { ...lane, bars, marks: lane.marks.filter((row) => this.#isInRange(row)), worst: severity(bars.at(-1) ?? {}) };
      })
      .filter((lane) => lane.rows.length || lane.worst || (keepsQuiet && lane.bars.length))
      .sort((one, other) => other.worst - one.worst || byName(one.name, other.name));
  }

  #isInRange({ event }) {
    return event.at >= this.#range.since && event.at <= this.#range.until;
  }
}
