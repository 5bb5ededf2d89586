// The member table. Only visible rows are in the DOM, so ten thousand members scroll as smoothly as ten.
// A search also finds external nodes, which have their own count.

import { HEALTH } from "./checks.js";
import { DatacenterFilter, datacenterOf, inSelectedDatacenter } from "./datacenter.js";
import { badge, byName, counted, make, redraw, roundTrip, saveSelection, statusMark } from "./dom.js";
import { EXTERNAL } from "./external.js";
import { link, param, setParams } from "./location.js";
import { hasWord, wordsOf } from "./search.js";
import { ago } from "./time.js";

const ROW_HEIGHT = 38;
/** Extra rows rendered above and below the viewport, so that fast scrolling shows no gap. */
const SPARE = 8;
/** Unhealthy members sort first. */
const RANK = { failed: 0, suspect: 1, alive: 2, left: 3, [EXTERNAL]: 4 };
const DEFAULT_SORT = "status";
/** The terms of the filter that compare a member's state. With any other value, these keys are tags like the rest. */
const STATES = new Map([["status", Object.keys(RANK)], ["health", [...HEALTH, "unknown"]]]);

const DATACENTER_COLUMN = ["DC", datacenterOf, datacenterOf, "datacenter"];
const DIAL_ONLY_COLUMN = ["Dial-only", gatewayText, (member) => gatewayText(member) || null, "wide"];
/** Each column's title, cell, sort key and class. A member without a value has the sort key null. */
const COLUMNS = [
  ["Name", (member) => (member.is_local ? `${member.name} (this node)` : member.name), (member) => member.name],
  DATACENTER_COLUMN,
  ["Status", statusCell, (member) => RANK[member.status] * HEALTH.length + Math.max(0, HEALTH.indexOf(member.health)), "state"],
  ["Since", (member) => ago(member.since), (member) => (member.since ? -member.since : null), "wide"],
  ["RTT", (member) => roundTrip(member.doubt === "stale" ? null : member.rtt_s), (member) => member.rtt_s ?? null, "wide"],
  ["Address", (member) => member.address, (member) => member.address, "wide"],
  DIAL_ONLY_COLUMN,
  ["Version", (member) => member.version, (member) => member.version ?? null, "wide extra"],
  ["Tags", tagText, tagText, "wide extra"],
];

/** Return the worst state of a member's checks, or null if it has left. `checks` is its entry in the list of unhealthy nodes. */
function worstCheck({ status, checks }) {
  if (status === "left") return null;
  if (!checks) return status === "failed" ? "critical" : "passing";
  if (checks.maintenance || !checks.failing) return "maintenance";
  return checks.critical ? "critical" : "warning";
}

function statusCell({ status, checks, health, doubt, restarting_until: until }) {
  if (doubt === "stale" && status !== EXTERNAL) return make("div", { class: "chips" }, statusMark("unknown"), make("span", { class: "soft" }, `(was ${status})`));
  if (doubt === "unconfirmed") return statusMark("unknown", "unreachable");
  if (until && status === "alive") return make("div", { class: "chips" }, statusMark(status), badge("warning", "restarting"));
  if (health === "passing" || status === "failed" || status === "left") return statusMark(status);
  if (health === "unknown") {
    return make("div", { class: "chips", "data-health": health }, statusMark(status), doubt === "checks" ? badge(health, "checks unknown") : null);
  }
  const maintenance = checks.maintenance ? "maintenance" : "service maintenance";
  const text = health === "maintenance" ? maintenance : counted(checks.failing, "failing check");
  return make("div", { class: "chips", "data-health": health }, statusMark(status), badge(health, text));
}

function gatewayText({ is_dial_only: isDialOnly, gateways }) {
  if (!isDialOnly) return "";
  return gateways.length ? `via ${gateways.join(", ")}` : "no gateway";
}

function tagText(member, hasDatacenterColumn = false) {
  const tags = hasDatacenterColumn ? member.tags : { dc: member.datacenter, ...member.tags };
  return Object.entries(tags).map(([key, value]) => `${key}=${value}`).join(" ");
}

/** Return whether a member matches a word of the filter: `text`, `key=value` or `key!=value`. */
function fits(member, word) {
  const [, key, not, value] = word.match(/^([^=]+?)(!?)=(.*)$/s) ?? [];
  if (key === undefined) return hasWord([member.name, member.address, member.status, tagText(member)], word);
  // A member that has left has no checks, so a search for unhealthy members must not list it either.
  if (STATES.get(key)?.includes(value)) return member[key] !== null && (member[key] === value) === !not;
  return hasTag(member, key, value) === !not;
}

/** Compare exactly, as `shoal members --tag` does. Only a datacenter ignores case, as with `--datacenter`. */
function hasTag(member, key, value) {
  if (key === "dc") return datacenterOf(member) === value.toLowerCase();
  return { region: member.region, ...member.tags }[key] === value;
}

/** Compare two sort keys. Null comes last in either direction. */
function compare(one, other, down) {
  if (one === null || other === null) return (one === null) - (other === null);
  const order = typeof one === "number" ? one - other : byName(one, other);
  return down ? -order : order;
}

export class MembersView {
  #cluster;
  #catalog;
  #choose;
  #rows = [];
  #chosen = "";
  #columns = [];
  #datacenters = new DatacenterFilter("member-dc");
  #body = make("tbody");
  #count = make("span", { class: "soft count", role: "status" });
  #filter = make("input", {
    type: "search", id: "filter", placeholder: "role=web health!=passing", "aria-label": "Filter members", autocapitalize: "off",
    oninput: () => setParams({ q: this.#filter.value }),
  });

  constructor(place, cluster, catalog, choose) {
    this.#catalog = catalog;
    this.#cluster = cluster;
    this.#choose = choose;
    this.head = make("tr");
    this.#drawHead();
    this.scroll = make("div", { class: "scroll", onscroll: () => this.#draw() });
    this.table = make("table", {}, make("thead", {}, this.head), this.#body);
    this.scroll.append(this.table);
    place.append(make("div", { class: "tools" }, this.#filter, this.#datacenters.element, this.#count), this.scroll);
    this.#body.addEventListener("keydown", (event) => this.#steer(event));
    new ResizeObserver(() => this.#draw()).observe(this.scroll);
  }

  /** `chosen` is the ID of the node whose panel is open. */
  render(chosen) {
    this.#chosen = chosen;
    if (this.#filter.value !== param("q")) this.#filter.value = param("q");
    const words = wordsOf(this.#filter.value);
    const { column, down } = sortOrder();
    const key = COLUMNS[column][2];
    const members = [...this.#cluster.members.values()];
    const external = this.#catalog.external.all;
    const all = words.length ? [...members, ...external] : members;
    for (const member of all) {
      member.checks = this.#catalog.unhealthy.get(member.catalogId ?? member.id);
      member.health = this.#catalog.isKnown ? worstCheck(member) : "unknown";
      member.doubt = this.#doubtAbout(member);
    }
    this.#datacenters.render([...members, ...external].map(datacenterOf));
    this.#drawHead();
    const found = all.filter((member) => inSelectedDatacenter(member) && words.every((word) => fits(member, word)));
    this.#rows = found.sort((one, other) => {
      const [a, b] = [one, other].map((member) => key(member, this.#datacenters.hasSeveral));
      return compare(a, b, down) || byName(one.name, other.name) || byName(one.id, other.id);
    });
    this.#showCounts(words.length > 0);
    [...this.head.children].forEach((cell, place) => {
      if (this.#columns[place] === COLUMNS[column]) cell.setAttribute("aria-sort", down ? "descending" : "ascending");
      else cell.removeAttribute("aria-sort");
    });
    this.table.setAttribute("aria-rowcount", this.#rows.length + 1);
    this.#draw();
  }

  #showCounts(isSearch) {
    const share = (found, total, noun, isFiltered) => `${isFiltered ? `${found.toLocaleString()} of ` : ""}${counted(total, noun)}`;
    const externalTotal = this.#catalog.external.all.length;
    const externalFound = this.#rows.filter((row) => row.status === EXTERNAL).length;
    const members = share(this.#rows.length - externalFound, this.#cluster.members.size, "member", isSearch || param("dc"));
    const external = share(externalFound, externalTotal, "external node", isSearch);
    const href = link("members", "", { q: `status=${EXTERNAL}`, dc: param("dc") });
    const mayMissExternal = isSearch && !!this.#catalog.error;
    redraw(this.#count, [members, external, href, mayMissExternal], () => {
      if (mayMissExternal) return [members, ", ", statusMark("unknown", "external nodes unknown")];
      return externalTotal ? [members, ", ", make("a", { href }, external)] : [members];
    });
  }

  /** Return why a member's row cannot be taken at face value, if there is a reason. */
  #doubtAbout(member) {
    if (this.#cluster.isStale) return "stale";
    if (this.#cluster.isUnconfirmed(member)) return "unconfirmed";
    return this.#catalog.error ? "checks" : null;
  }

  #drawHead() {
    const hasDialOnly = [...this.#cluster.members.values()].some((member) => member.is_dial_only);
    const isShown = new Map([[DATACENTER_COLUMN, this.#datacenters.hasSeveral], [DIAL_ONLY_COLUMN, hasDialOnly]]);
    this.#columns = COLUMNS.filter((column) => isShown.get(column) ?? true);
    redraw(this.head, this.#columns.map(([title]) => title), () => this.#columns.map((column) => {
      const [title, , , kind] = column;
      return make("th", { scope: "col", class: kind }, make("button", { onclick: () => this.#sortBy(COLUMNS.indexOf(column)) }, title));
    }));
  }

  #sortBy(column) {
    const order = sortOrder();
    const sort = `${column === order.column && !order.down ? "-" : ""}${COLUMNS[column][0].toLowerCase()}`;
    setParams({ sort: sort === DEFAULT_SORT ? null : sort });
  }

  #draw() {
    const inView = Math.ceil(this.scroll.clientHeight / ROW_HEIGHT);
    // A filter can make the list end above the scroll position.
    const top = Math.min(Math.floor(this.scroll.scrollTop / ROW_HEIGHT), this.#rows.length - inView);
    const first = Math.max(0, top - SPARE);
    const last = Math.min(this.#rows.length, first + inView + 2 * SPARE);
    const focused = document.activeElement?.closest?.("tr[data-id]")?.dataset.id;
    const restoreSelection = saveSelection(this.#body);
    this.#body.replaceChildren(
      gap(first, this.#columns.length), ...this.#rows.slice(first, last).map((member, place) => this.#row(member, first + place)),
      gap(this.#rows.length - last, this.#columns.length),
    );
    if (focused) this.#body.querySelector(`[data-id="${CSS.escape(focused)}"]`)?.focus({ preventScroll: true });
    restoreSelection();
  }

  #row(member, place) {
    return make(
      "tr",
      {
        "data-id": member.id, "aria-rowindex": place + 2, tabindex: "0",
        class: member.id === this.#chosen && "is-chosen", onclick: () => this.#choose(member.id),
      },
      this.#columns.map(([, show, , kind]) => make("td", { class: kind }, show(member, this.#datacenters.hasSeveral))),
    );
  }

  #steer(event) {
    const row = event.target.closest("tr[data-id]");
    if (event.key === "Enter" || event.key === " ") row.click();
    else if (event.key === "ArrowDown") row.nextElementSibling?.focus();
    else if (event.key === "ArrowUp") row.previousElementSibling?.focus();
    else return;
    event.preventDefault();
  }
}

/** Return the order that the URL asks for: `sort=rtt`, or `sort=-rtt` for descending. */
function sortOrder() {
  const find = (name) => COLUMNS.findIndex(([title]) => title.toLowerCase() === name);
  const column = find(param("sort").replace(/^-/, ""));
  return column < 0 ? { column: find(DEFAULT_SORT), down: false } : { column, down: param("sort").startsWith("-") };
}

function gap(rows, colspan) {
  const row = make("tr", { class: "gap", "aria-hidden": "true" }, make("td", { colspan }));
  row.firstChild.style.height = `${rows * ROW_HEIGHT}px`;
  return row;
}
