// Journal entries and user events as rows of the timeline's event list.

import { localizeTimes, period, timestamp } from "./time.js";

const PAYLOAD_SHOWN_MAX = 120;
/** The symbol and description of each event. */
const EVENTS = {
  "member-join": ["alive", "joined"],
  "member-alive": ["alive", "recovered"],
  "member-restart": ["alive", "restarted"],
  "member-suspect": ["suspect", "suspect"],
  "member-failed": ["failed", "failed"],
  "member-leave": ["left", "left"],
  "member-reap": ["left", "removed"],
  "member-update": ["update", "updated"],
  "member-conflict": ["update", "name conflict"],
  "service-register": ["register", "registered"],
  "service-update": ["update", "updated"],
  "service-deregister": ["deregister", "deregistered"],
  "agent-start": ["alive", "started"],
  "agent-down": ["unrecorded", "not running"],
  "agent-isolated": ["failed", "cut off"],
  "agent-rejected": ["failed", "rejected"],
  "agent-reconnected": ["alive", "reconnected"],
  "journal-gap": ["unrecorded", "not recording"],
};

export const isMaintenanceId = (id) => id === "_node_maintenance" || id.startsWith("_service_maintenance:");

/** Return whether an entry is about an instance that went away although nobody deregistered it. */
export const isLoss = (entry) => entry.event === "service-deregister" && !!entry.reason;

/** Return a member's status `before` and `after` an entry. Only the text tells that a failure was unconfirmed. */
export function memberStatus({ previous, status, text }) {
  return {
    before: text.startsWith("is reachable again") ? "unknown" : previous,
    after: text.startsWith("became unreachable") ? "unknown" : status,
  };
}

/** For an admin action on an external node, return that node's datacenter. The text names any but this node's `own`. */
export function externalActionDatacenter({ kind, event, text }, own) {
  if (kind !== "admin" || !event.endsWith("-external")) return undefined;
  return text.match(/(?:catalog|node) of (\S+)$/)?.[1] ?? own;
}

/**
 * Return rows, oldest first. Each has an `event`, its `kind`, a `symbol`, a `subject`, `what` happened, and a `detail`.
 * `locate` returns " in DATACENTER" for a node's name, or an empty string.
 */
export function describeAll(entries, userEvents, locate) {
  // A check has the instance ID as its service if it arrives before its service, or is removed along with it.
  const names = new Map(entries.filter(({ kind }) => kind === "service").map(({ node, id, name }) => [`${node}/${id}`, name]));
  return [
    ...entries.map((entry) => describe(entry, names, locate)),
    ...userEvents.map(describeUserEvent),
  ].sort((one, other) => one.event.at - other.event.at);
}

function describe(event, serviceNames, locate) {
  const { kind, name, node, status } = event;
  const [symbol, what] = EVENTS[event.event] ?? ["update", event.event.replaceAll("-", " ")];
  let where = node ? ` on ${node}${locate(node)}` : "";
  if (kind === "member") where = `${locate(name)}${event.address ? ` at ${event.address}` : ""}`;
  const row = { event, kind, symbol, subject: name, what, detail: `${kind === "service" ? event.id : name}${where} ${localizeTimes(event.text)}` };
  if (event.until) row.detail += `. Resumed at ${timestamp(event.end)}, after ${period(event.end - event.at)}`;
  if (event.reason) row.detail += `: ${event.reason}`;
  if (kind === "admin" && event.token) row.detail += ` (token ${event.token})`;
  if (isLoss(event)) return { ...row, what: "lost" };
  if (kind === "member" && memberStatus(event).after === "unknown") return { ...row, symbol: "unknown", what: "unreachable" };
  if (kind !== "check") return row;
  row.subject = serviceNames.get(`${node}/${event.service_id}`) || event.service || node;
  if (isMaintenanceId(event.id)) return { ...row, symbol: status ? "maintenance" : "passing", what: `maintenance ${status ? "began" : "ended"}` };
  return { ...row, symbol: status ?? "left", what: `check ${status ?? "removed"}` };
}

function describeUserEvent(event) {
  const [what, detail] = event.count ? ["user events lost", `${event.count} not delivered`] : [`fired ${event.name}`, showPayload(event.payload)];
  return { event, kind: "user", symbol: "user", subject: event.sender, what, detail };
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
