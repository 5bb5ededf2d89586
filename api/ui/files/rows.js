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

/** Return rows, oldest first. Each has an `event`, its `kind`, a `symbol`, a `subject`, `what` happened, and a `detail`. */
export function describeAll(entries, userEvents) {
  // A check has the instance ID as its service if it arrives before its service, or is removed along with it.
  const names = new Map(entries.filter(({ kind }) => kind === "service").map(({ node, id, name }) => [`${node}/${id}`, name]));
  return [
    ...entries.map((entry) => describe(entry, names)),
    ...userEvents.map(describeUserEvent),
  ].sort((one, other) => one.event.at - other.event.at);
}

function describe(event, serviceNames) {
  const { kind, name, node, status } = event;
  const [symbol, what] = EVENTS[event.event] ?? ["update", event.event.replaceAll("-", " ")];
  const where = node ? ` on ${node}` : kind === "member" && event.address ? ` at ${event.address}` : "";
  const row = { event, kind, symbol, subject: name, what, detail: `${kind === "service" ? event.id : name}${where} ${localizeTimes(event.text)}` };
  if (event.until) row.detail += `. Resumed at ${timestamp(event.end)}, after ${period(event.end - event.at)}`;
  if (event.reason) row.detail += `: ${event.reason}`;
  if (kind === "admin" && event.token) row.detail += ` (token ${event.token})`;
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
