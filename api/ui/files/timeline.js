// A lane for each member to which something happened in the last hour, colored by its status, with a dot for
// each user event that it fired. The user events are also listed below the lanes.

import { clock, draw, make } from "./dom.js";

const SPANS = { "1 minute": 60, "5 minutes": 300, "15 minutes": 900, "1 hour": 3600 };
const LANE = 24;
const LABEL = 150;
const WIDTH_MIN = 320;
/** A drawing of more lanes is slow, and nobody reads it. */
const LANES_MAX = 200;
const PAYLOAD_SHOWN_MAX = 120;

export class TimelineView {
  #cluster;
  #choose;
  #span = 300;
  #scroll = make("div", { class: "scroll" });
  #note = make("span", { class: "hint" });

  constructor(place, cluster, choose) {
    this.#cluster = cluster;
    this.#choose = choose;
    const select = make(
      "select", { id: "span", onchange: (event) => this.#zoom(event.target.value) },
      Object.keys(SPANS).map((name) => make("option", { selected: SPANS[name] === this.#span }, name)),
    );
    place.append(make("div", { class: "tools" }, make("label", { for: "span" }, "Time range"), select, this.#note), this.#scroll);
  }

  #zoom(name) {
    this.#span = SPANS[name];
    this.render();
  }

  render() {
    const until = Date.now() / 1000;
    const since = until - this.#span;
    const lanes = lanesSince(this.#cluster, since, until);
    const hidden = Math.max(0, lanes.length - LANES_MAX);
    this.#note.textContent = hidden ? `${hidden} more members with changes are not shown.` : "Only members with changes or user events are shown.";
    if (!lanes.length) {
      this.#scroll.replaceChildren(make("p", { class: "hint" }, "No changes in this time range."));
      return;
    }
    const shown = lanes.slice(0, LANES_MAX);
    const height = (shown.length + 1) * LANE;
    const width = Math.max(WIDTH_MIN, this.#scroll.clientWidth - 2);
    const at = (time) => LABEL + ((Math.max(time, since) - since) / this.#span) * (width - LABEL);
    const marks = [0, 0.25, 0.5, 0.75].map((share) => since + share * this.#span);
    this.#scroll.replaceChildren(draw(
      "svg", { width, height, role: "group", "aria-label": "Member status timeline" },
      marks.flatMap((time) => [
        draw("line", { class: "axis", x1: at(time), x2: at(time), y1: 0, y2: height }),
        draw("text", { class: "axis-text", x: at(time) + 4, y: 14 }, clock(time)),
      ]),
      shown.map((lane, place) => this.#lane(lane, (place + 1) * LANE, at)),
    ), ...userEventTable(this.#cluster.userEvents.filter((event) => event.at >= since)));
  }

  #lane(lane, y, at) {
    const open = () => this.#choose(lane.id);
    return draw(
      "g", {
        tabindex: "0", role: "button", "aria-label": `${lane.name}: ${lane.parts.map((part) => part.status).join(", ")}`,
        onclick: open, onkeydown: (event) => event.key === "Enter" && open(),
      },
      draw("text", { x: 4, y: y + 15 }, lane.name.length > 20 ? `${lane.name.slice(0, 19)}…` : lane.name),
      lane.parts.map((part) => draw(
        "rect", { class: part.status, x: at(part.from), y: y + 4, height: LANE - 8, width: Math.max(2, at(part.to) - at(part.from)), rx: 2 },
        draw("title", {}, `${lane.name}: ${part.status} from ${clock(part.from)}`),
      )),
      lane.fired.map((event) => draw(
        "circle", { class: "fired", cx: at(event.at), cy: y + LANE / 2, r: 4 },
        draw("title", {}, `${lane.name} fired ${event.name} at ${clock(event.at)}`),
      )),
    );
  }
}

/** Return the elements that list user events and loss reports, the latest first. */
function userEventTable(events) {
  if (!events.length) return [];
  const row = (cell, texts) => make("tr", {}, texts.map((text) => make(cell, {}, text)));
  const details = (event) => (event.count ? [`(${event.count} lost)`, ""] : [event.name, showPayload(event.payload)]);
  return [make(
    "table", { class: "plain", "aria-label": "User events" },
    make("thead", {}, row("th", ["Time", "Sender", "User event", "Payload"])),
    make("tbody", {}, events.toReversed().map((event) => row("td", [clock(event.at), event.sender, ...details(event)]))),
  )];
}

/** Return the beginning of a base64 payload if it is text, and otherwise its size. */
function showPayload(encoded) {
  const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
  const text = new TextDecoder().decode(bytes);
  if (/[\p{C}\ufffd]/u.test(text.replace(/\s/g, " "))) return `(${bytes.length} bytes of binary data)`;
  return text.length > PAYLOAD_SHOWN_MAX ? `${text.slice(0, PAYLOAD_SHOWN_MAX)}…` : text;
}

/** Return a lane for each member with an event since a time, the latest change first. */
export function lanesSince(cluster, since, until) {
  const lanes = new Map();
  for (const event of cluster.events) {
    const lane = lanes.get(event.id) ?? { id: event.id, name: event.name, parts: [], fired: [], last: 0 };
    lanes.set(event.id, lane);
    const part = lane.parts.at(-1);
    if (part) part.to = event.at;
    if (event.status) lane.parts.push({ status: event.status, from: event.at, to: until });
    lane.last = event.at;
  }
  for (const event of cluster.userEvents) {
    if (event.count || event.at < since) continue;
    const status = cluster.members.get(event.sender_id)?.status;
    const parts = status ? [{ status, from: since, to: until }] : [];
    const lane = lanes.get(event.sender_id) ?? { id: event.sender_id, name: event.sender, parts, fired: [], last: 0 };
    lanes.set(lane.id, lane);
    lane.fired.push(event);
    lane.last = Math.max(lane.last, event.at);
  }
  return [...lanes.values()]
    .filter((lane) => lane.last >= since)
    .map((lane) => ({ ...lane, parts: lane.parts.filter((part) => part.to >= since) }))
    .sort((one, other) => other.last - one.last);
}
