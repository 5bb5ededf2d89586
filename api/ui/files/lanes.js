// The timeline's data: the cluster's events as lanes of status bars and marks, and as rows of the event list.

const PAYLOAD_SHOWN_MAX = 120;
/** A cluster up to this size shows a lane for every member, even one without events. */
const SMALL_CLUSTER = 12;
/** Overlapping bars are drawn in this order, so the worst check of a service is on top. */
const SEVERITY = ["passing", "warning", "critical"];
/** The symbol and description of each member event. */
const MEMBER_EVENTS = {
  "member-join": ["alive", "joined"],
  "member-alive": ["alive", "recovered"],
  "member-restart": ["alive", "restarted"],
  "member-suspect": ["suspect", "suspect"],
  "member-failed": ["failed", "failed"],
  "member-leave": ["left", "left"],
  "member-reap": ["left", "removed"],
  "member-update": ["update", "updated"],
  "member-conflict": ["update", "name conflict"],
};
const SERVICE_EVENTS = {
  "service-register": ["register", "registered"],
  "service-update": ["update", "updated"],
  "service-deregister": ["deregister", "deregistered"],
};
/** The node check that mirrors a member's status. It gets no lane or row, since the member has its own. */
const MEMBER_CHECK = "serfHealth";

/** Describe events for display, oldest first. */
export function describeAll(events) {
  const names = new Map();
  return events.toSorted((one, other) => one.index - other.index).map((event) => {
    if (!event.service_id) return describe(event);
    // A check that is removed along with its service no longer carries the service's name.
    const instance = `${event.node}/${event.service_id}`;
    if (event.service) names.set(instance, event.service);
    return describe({ ...event, service: names.get(instance) ?? event.service_id });
  });
}

/** Return whether a described event only repeats a member event. */
export function isRedundant(row) {
  return row.event.check_id === MEMBER_CHECK;
}

/** Return an event's `kind`, the `symbol` to draw, its `subject`, `what` happened, and a `detail`. */
function describe(event) {
  const kind = event.event.split("-")[0];
  const row = (symbol, subject, what, detail) => ({ event, kind, symbol, subject, what, detail });
  if (kind === "member") {
    const [symbol, what] = MEMBER_EVENTS[event.event] ?? ["update", event.event];
    return row(symbol, event.name, what, event.address);
  }
  if (kind === "service") {
    const [symbol, what] = SERVICE_EVENTS[event.event];
    return row(symbol, event.service, what, `${event.service_id} on ${event.node}`);
  }
  if (kind === "check") {
    const detail = `${event.check} on ${event.node}${event.status && event.output ? `: ${shorten(event.output)}` : ""}`;
    return row(event.status ?? "left", event.service || event.node, `check ${event.status ?? "removed"}`, detail);
  }
  if (event.count) return row("user", event.sender, "user events lost", `${event.count} not delivered`);
  return row("user", event.sender, `fired ${event.name}`, showPayload(event.payload));
}

/** Return the beginning of a base64 payload if it is text, and otherwise its size. */
function showPayload(encoded) {
  const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
  const text = new TextDecoder().decode(bytes);
  return /[\p{C}\ufffd]/u.test(text.replace(/\s/g, " ")) ? `(${bytes.length} bytes of binary data)` : shorten(text);
}

function shorten(text) {
  return text.length > PAYLOAD_SHOWN_MAX ? `${text.slice(0, PAYLOAD_SHOWN_MAX)}…` : text;
}

/** Return the members' lanes, the latest change first. `rows` are described events, oldest first. */
export function memberLanes(rows, members, since, until) {
  const lanes = new Lanes(since, until);
  for (const row of rows) {
    const { event } = row;
    if (row.kind === "member") {
      const lane = lanes.add(event.id, event.name, row);
      lanes.setStatus(lane, event.id, event.status, row);
      if (row.symbol === "update") lane.marks.push(row);
    } else if (row.kind === "user" && !event.count) lanes.add(event.sender_id, event.sender, row).marks.push(row);
  }
  const isAlwaysShown = (member) => member && (members.size <= SMALL_CLUSTER || member.status === "failed");
  for (const member of members.values()) if (isAlwaysShown(member)) lanes.add(member.id, member.name);
  const shown = lanes.list((lane) => isAlwaysShown(members.get(lane.id)));
  for (const lane of shown) {
    const member = members.get(lane.id);
    if (member && !lane.bars.length) lane.bars.push({ status: member.status, from: member.since || since, to: until });
  }
  return shown;
}

/**
 * Return a lane for each service, and for each node's own checks. Lanes with a failing check come first.
 * A failing node check also counts against the service instances on that node, as it does in health queries.
 */
export function serviceLanes(rows, since, until) {
  const lanes = new Lanes(since, until);
  const nodes = new Map();
  for (const row of rows.filter(({ kind }) => kind === "service" || kind === "check")) {
    const { node, service, service_id: instance, check_id: check, status } = row.event;
    if (!nodes.has(node)) nodes.set(node, { instances: new Map(), failing: new Map() });
    const { instances, failing } = nodes.get(node);
    const inherit = (id, nodeCheck, inherited) => lanes.setStatus(instances.get(id), `${node}/${id}/${nodeCheck}`, inherited, row);
    if (!service) {
      if (SEVERITY.indexOf(status) > 0) failing.set(check, status);
      else failing.delete(check);
      for (const id of instances.keys()) inherit(id, check, failing.get(check));
      if (isRedundant(row)) continue;
    }
    const lane = lanes.add(service ? `service/${service}` : `node/${node}`, service || `${node} (node)`, row);
    Object.assign(lane, { node, service });
    if (row.kind === "service") lane.marks.push(row);
    else lanes.setStatus(lane, `${node}/${check}`, status, row);
    if (row.kind === "service") {
      const isGone = row.symbol === "deregister";
      instances.set(instance, lane);
      for (const [nodeCheck, inherited] of failing) inherit(instance, nodeCheck, isGone ? null : inherited);
      if (isGone) instances.delete(instance);
    }
  }
  const worst = (lane) => Math.max(0, ...lane.bars.filter((bar) => bar.to >= since).map((bar) => SEVERITY.indexOf(bar.status)));
  const shown = lanes.list((lane) => worst(lane) > 0);
  for (const lane of shown) lane.bars.sort((one, other) => SEVERITY.indexOf(one.status) - SEVERITY.indexOf(other.status));
  return shown.map((lane) => [worst(lane), lane]).sort(([one], [other]) => other - one).map(([, lane]) => lane);
}

/** Lanes under construction. Events before the time range count too, since they give the status at its start. */
class Lanes {
  #lanes = new Map();
  #openBars = new Map();
  #since;
  #until;

  constructor(since, until) {
    this.#since = since;
    this.#until = until;
  }

  /** Return the lane with an ID, creating it if necessary, and record an event in it. */
  add(id, name, row) {
    if (!this.#lanes.has(id)) this.#lanes.set(id, { id, name, bars: [], marks: [], rows: [], last: 0 });
    const lane = this.#lanes.get(id);
    if (row) {
      lane.rows.push(row);
      lane.last = row.event.at;
    }
    return lane;
  }

  /** End the bar of a member or check, and start another unless the status is null. */
  setStatus(lane, key, status, row) {
    const open = this.#openBars.get(key);
    if (open?.status === status) return;
    if (open) open.to = row.event.at;
    this.#openBars.delete(key);
    if (!status) return;
    const bar = { status, from: row.event.at, to: this.#until, detail: row.detail };
    this.#openBars.set(key, bar);
    lane.bars.push(bar);
  }

  /** Return the lanes that have an event in the time range or satisfy `isKept`, cut to that range. */
  list(isKept) {
    return [...this.#lanes.values()]
      .filter((lane) => lane.last >= this.#since || isKept(lane))
      .map((lane) => ({
        ...lane,
        bars: lane.bars.filter((bar) => bar.to >= this.#since),
        marks: lane.marks.filter((mark) => mark.event.at >= this.#since),
      }))
      .sort((one, other) => other.last - one.last || one.name.localeCompare(other.name));
  }
}
