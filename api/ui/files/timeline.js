// The timeline: a lane for each member and service that changed, above a list of the events.
// Statuses differ in height, pattern and lightness as well as in hue, so they do not depend on color vision.

import { draw, make } from "./dom.js";
import { describeAll, isRedundant, memberLanes, serviceLanes } from "./lanes.js";
import { current, link, param, setParams } from "./location.js";
import { timeOfDay, timeTicks } from "./scales.js";

const RANGES = { "1m": [60, "Last minute"], "5m": [300, "Last 5 minutes"], "15m": [900, "Last 15 minutes"], "1h": [3600, "Last hour"] };
const DEFAULT_RANGE = "5m";
const KINDS = { "": "All events", member: "Members", service: "Services", check: "Checks", user: "User events" };
const SCOPES = { service: "service:read", user: "event:read" };
/** Per group. The filter finds the rest. */
const LANES_MAX = 200;
const ROWS_MAX = 200;
const LANE_PX = 26;
const TICK_SPACING_PX = 76;
/** The minimum share of the chart's width for the tracks; the names take the rest. */
const TRACK_SHARE = 0.68;
/** Keeps a suspicion of half a second visible in a range of an hour. */
const BAR_PERCENT_MIN = 0.4;
const BAR_PX = { alive: 6, passing: 6, left: 2, suspect: 16, warning: 16, failed: 16, critical: 16 };
const MARKS = { register: "M0-6 6 5H-6Z", deregister: "M0 4 4-3.5H-4Z", update: "M-4-4H4V4H-4Z", user: "M0-7 7 0 0 7-7 0Z" };
const LEGEND = {
  alive: "Alive or passing", suspect: "Suspect or warning", failed: "Failed or critical", left: "Left",
  register: "Registered", deregister: "Deregistered", update: "Updated", user: "User event",
};

export class TimelineView {
  #place;
  #cluster;
  #search = make("input", {
    type: "search", "aria-label": "Filter events", placeholder: "Filter by member, service or event",
    oninput: (event) => setParams({ q: event.target.value }),
  });
  #kind = select("kind", "Event kind", Object.entries(KINDS));
  #range = select("range", "Time range", Object.entries(RANGES).map(([key, [, label]]) => [key, label]));
  #note = make("p", { class: "chart-note" });
  #chart = make("div", { class: "chart-frame lanes", tabindex: "0", role: "group", "aria-label": "Status over time" });
  #list = make("div", { class: "chart-frame event-list", tabindex: "0", role: "group", "aria-label": "Events" });

  constructor(place, cluster) {
    this.#place = place;
    this.#cluster = cluster;
    place.append(
      stripes(), make("div", { class: "tools" }, this.#search, this.#kind, this.#range),
      make("ul", { class: "chart-legend", "aria-label": "Legend" }, Object.entries(LEGEND).map(([name, label]) => make("li", {}, symbol(name), label))),
      this.#note, this.#chart, this.#list,
    );
    addEventListener("resize", () => place.hidden || this.render());
  }

  render() {
    const { events, catalogEvents, userEvents, members, kinds } = this.#cluster;
    const range = this.#range.value = Object.hasOwn(RANGES, param("range")) ? param("range") : DEFAULT_RANGE;
    const kind = this.#kind.value = Object.hasOwn(KINDS, param("kind")) ? param("kind") : "";
    if (this.#search.value !== param("q")) this.#search.value = param("q");
    const query = param("q").trim().toLowerCase();
    const all = describeAll([...events, ...catalogEvents, ...userEvents]);
    const until = Math.max(Date.now() / 1000, all.at(-1)?.event.at ?? 0); // the node's clock may be ahead of ours
    const since = until - RANGES[range][0];

    const matches = (row) => row.event.at >= since && !isRedundant(row) && (!kind || row.kind === kind)
      && `${row.subject} ${row.what} ${row.detail}`.toLowerCase().includes(query);
    const isShown = (lane) => (!kind && lane.name.toLowerCase().includes(query)) || lane.rows.some(matches);
    const groups = [
      ["Members", memberLanes(all, members, since, until).filter(isShown)],
      ["Services and checks", serviceLanes(all, since, until).filter(isShown)],
    ].filter(([, lanes]) => lanes.length);

    const missing = Object.keys(SCOPES).filter((one) => !kinds.includes(one)).map((one) => SCOPES[one]);
    this.#note.textContent = missing.length ? `Some events are hidden because this token lacks ${missing.join(" and ")}.` : "";
    const focused = this.#place.contains(document.activeElement) && document.activeElement.dataset.key;
    this.#chart.hidden = !groups.length;
    this.#drawChart(groups, since, until);
    this.#drawList(all.filter(matches), query || kind);
    if (focused) this.#place.querySelector(`[data-key="${CSS.escape(focused)}"]`)?.focus({ preventScroll: true });
  }

  #drawChart(groups, since, until) {
    const percent = (time) => (100 * (Math.max(time, since) - since)) / (until - since);
    const ticks = timeTicks(since, until, (this.#chart.clientWidth * TRACK_SHARE) / TICK_SPACING_PX);
    const grid = () => ticks.map(({ at }) => draw("line", { class: "grid", x1: `${percent(at)}%`, x2: `${percent(at)}%`, y2: "100%" }));
    this.#chart.replaceChildren(
      make("div", { class: "lane lane-axis" }, make("span", {}, "Local time"), draw(
        "svg", { height: LANE_PX, "aria-hidden": "true" },
        ticks.map(({ at, label }) => draw("text", { class: "tick", x: `${percent(at)}%`, y: 17 }, label)),
      )),
      ...groups.flatMap(([title, lanes]) => [
        make("div", { class: "lane lane-group" }, title, make("span", {}, counted(lanes.length, LANES_MAX))),
        ...lanes.slice(0, LANES_MAX).map((lane) => make(
          "div", { class: "lane" },
          make("a", { href: laneLink(lane), title: lane.name, "data-key": lane.id }, lane.name),
          draw("svg", { height: LANE_PX, role: "img", "aria-label": summarize(lane) }, grid(), track(lane, percent)),
        )),
      ]),
    );
  }

  #drawList(rows, isFiltered) {
    if (!rows.length) {
      this.#list.replaceChildren(make("p", { class: "chart-empty" }, `No ${isFiltered ? "matching " : ""}events in this time range.`));
      return;
    }
    const titles = ["Time", "Subject", "Event", "Details"];
    this.#list.replaceChildren(make(
      "table", {},
      rows.length > ROWS_MAX ? make("caption", {}, `The latest ${counted(rows.length, ROWS_MAX)} events. Filter to see others.`) : null,
      make("thead", {}, make("tr", {}, titles.map((title) => make("th", { scope: "col" }, title)))),
      make("tbody", {}, rows.slice(-ROWS_MAX).reverse().map((row) => make(
        "tr", { "data-kind": row.kind },
        make("td", {}, timeOfDay(row.event.at)), make("td", { title: row.subject }, row.subject),
        make("td", { title: row.what }, symbol(row.symbol), row.what), make("td", { title: row.detail }, row.detail),
      ))),
    ));
  }
}

function select(name, label, options) {
  return make(
    "select", { id: `timeline-${name}`, "aria-label": label, onchange: (event) => setParams({ [name]: event.target.value }) },
    options.map(([value, text]) => make("option", { value }, text)),
  );
}

function counted(count, limit) {
  return count > limit ? `${limit} of ${count.toLocaleString()}` : count;
}

/** Link to a service's page, or to a member's panel next to the timeline. */
function laneLink(lane) {
  if (lane.service) return link("services", lane.service);
  return link("timeline", "", { ...Object.fromEntries(current().params), member: lane.node ?? lane.id });
}

function summarize(lane) {
  return [...new Set([...lane.bars.map((one) => one.status), ...lane.marks.map((one) => one.what)])].join(", ") || "no events";
}

/** Draw a lane's bars and marks. Positions are percentages, so they follow the width of the window. */
function track(lane, percent) {
  const bars = lane.bars.map(({ status, from, to, detail }) => draw(
    "rect", {
      class: `span ${status}`, x: `${percent(from)}%`, width: `${Math.max(BAR_PERCENT_MIN, percent(to) - percent(from))}%`,
      y: (LANE_PX - BAR_PX[status]) / 2, height: BAR_PX[status], rx: 2,
    },
    draw("title", {}, `${lane.name}: ${status} from ${timeOfDay(from)}${detail ? `\n${detail}` : ""}`),
  ));
  // Identical marks at one position would only hide each other.
  const distinct = new Map(lane.marks.map((row) => [`${row.symbol} ${Math.round(percent(row.event.at) * 4)}`, row]));
  const marks = [...distinct.values()].map((row) => draw(
    "svg", { x: `${percent(row.event.at)}%`, y: LANE_PX / 2 },
    mark(row.symbol, draw("title", {}, `${row.subject} ${row.what} at ${timeOfDay(row.event.at)}\n${row.detail}`)),
  ));
  return [...bars, ...marks];
}

function mark(name, title) {
  return draw("path", { class: `event-mark is-${name}`, d: MARKS[name] }, title);
}

/** Draw a bar or a mark at the size of an icon, for the legend and the event list. */
function symbol(name) {
  const height = Math.min(BAR_PX[name], 12);
  const shape = name in MARKS ? mark(name) : draw("path", { class: `span ${name}`, d: `M-7 ${-height / 2}h14v${height}h-14Z` });
  return draw("svg", { class: "symbol", viewBox: "-8 -8 16 16", width: 16, height: 16, "aria-hidden": "true" }, shape);
}

/** Define the pattern that fills suspect and warning bars. */
function stripes() {
  return draw("svg", { class: "chart-defs", "aria-hidden": "true" }, draw(
    "pattern", { id: "stripes", width: 6, height: 6, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" },
    draw("rect", { class: "stripe-back", width: 6, height: 6 }), draw("rect", { class: "stripe", width: 1.5, height: 6 }),
  ));
}
