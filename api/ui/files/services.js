// The Services tab: a searchable list, or the instances of the service that the URL names. Failing ones come first.

import { HEALTH, byHealth, checkCards, describeCounts, endpoint, failureOf, healthOf, knownHealthOf, maintenanceNotices } from "./checks.js";
import { EXPLANATIONS_MAX } from "./cluster.js";
import { DatacenterFilter, datacenterOf, inSelectedDatacenter } from "./datacenter.js";
import { badge, byName, chips, counted, make, redraw, statusMark, table, unknownNotice } from "./dom.js";
import { current, go, link, param, setParams } from "./location.js";
import { lossNotice } from "./loss.js";
import { prose, summaryProse } from "./prose.js";
import { matchesWords } from "./search.js";
import { NOT_COUNTED, SERVICE_STATES, worstStates } from "./verdicts.js";

/** Rows and cards drawn at once. The search finds the others. */
const SERVICES_MAX = 1000;
const INSTANCES_MAX = 200;
const TAGS_MAX = 4;

export class ServicesView {
  #cluster;
  #catalog;
  #nodeLink;
  #name = "";
  /** The list's URL and scroll position, which are restored on the way back from a service. */
  #list = { href: link("services"), top: 0 };
  #title = make("div", { class: "title" });
  #body = make("div", { class: "scroll" });
  #count = make("span", { class: "soft count", role: "status" });
  #search = make("input", {
    type: "search",
    id: "service-search",
    "aria-label": "Search by name or tag",
    oninput: () => setParams({ q: this.#search.value }),
  });
  #health = filter("health", "Filter by service health", "Any health", SERVICE_STATES);
  #status = filter("status", "Filter by instance status", "Any instance", HEALTH);
  #datacenters = new DatacenterFilter("service-dc");
  #summary = make("span", { class: "chips summary" });

  /** `nodeLink` returns the href that opens a node's panel, or null for a node that is not known yet. */
  constructor(place, cluster, catalog, nodeLink) {
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#nodeLink = nodeLink;
    place.append(this.#title, make("div", { class: "tools" }, this.#search, this.#datacenters.element, this.#health, this.#status, this.#count), this.#body);
  }

  async render() {
    const href = location.hash;
    const name = current().item;
    if (this.#search.value !== param("q")) this.#search.value = param("q");
    this.#status.value = HEALTH.includes(param("status")) ? param("status") : "";
    this.#health.value = SERVICE_STATES.includes(param("health")) ? param("health") : "";
    const response = await (name ? this.#catalog.service(name) : this.#catalog.services()).catch((error) => ({ error: error.explanation ?? error.message }));
    const failures = await this.#failures(response.instances ?? []);
    if (href !== location.hash) return;

    // A lost service may be all that is left of its datacenter.
    const located = [...this.#cluster.members.values(), ...response.verdicts ?? []];
    this.#datacenters.render([...response.datacenters ?? [], ...located.map(datacenterOf)]);
    const isNewPage = name !== this.#name;
    if (isNewPage && !this.#name) this.#list.top = this.#body.scrollTop;
    if (!name) this.#list.href = href;
    this.#name = name;
    this.#search.placeholder = this.#search.ariaLabel = name ? "Search instances" : "Search by name or tag";
    this.#title.hidden = !name;
    this.#health.hidden = !!name;
    this.#body.classList.toggle("cards", !!name);
    redraw(this.#title, name, () => [make("a", { href: this.#list.href }, "Services"), make("span", { class: "soft" }, "/"), make("h2", { tabindex: "-1" }, name), this.#summary]);
    // An instance can arrive before its external node does, and gets its link then.
    const externalCount = response.instances?.filter((one) => this.#catalog.external.get(one.node_id)).length;
    redraw(this.#body, [href, response, failures, externalCount, this.#cluster.about.partial, this.#datacenters.hasSeveral], () => {
      this.#count.textContent = this.#summary.textContent = "";
      if (response.error) return [unknownNotice(`The health of ${name || "services"} is unknown`, prose(response.error, [name]))];
      return [
        // The header has a notice of its own once the member list is partial too.
        response.partial && !this.#cluster.about.partial && make("p", { class: "notice" }, "This node is not in sync with its cluster, so this list may be incomplete."),
        name ? this.#service(response, failures) : this.#services(response),
      ].flat();
    });
    if (isNewPage) this.#body.scrollTop = name ? 0 : this.#list.top;
    if (isNewPage && name && !param("member")) this.#title.querySelector("h2").focus();
  }

  /** Describe the failed members of these instances, by ID. Each reason takes a request, so only the first few get one. */
  async #failures(instances) {
    const members = new Set(instances.map((one) => this.#cluster.members.get(one.node_id)));
    const failed = [...members].filter((member) => member?.status === "failed").sort((one, other) => byName(one.name, other.name));
    const explained = failed.slice(0, EXPLANATIONS_MAX - 1); // the member panel needs one too
    const explanations = await Promise.all(explained.map((member) => this.#cluster.explain(member.id)));
    return Object.fromEntries(failed.map((member, index) => [member.id, failureOf(member, explanations[index], this.#cluster.isUnconfirmed(member))]));
  }

  /** A service has a row for each of its datacenters, because healthy instances elsewhere must not hide an outage. */
  #services({ verdicts, partial }) {
    if (!verdicts.length) {
      if (partial) return unknownNotice("This node knows of no services");
      return empty("No services are registered. To add one, run ", make("code", {}, "shoal services register web --port 8080"), ".");
    }
    const status = this.#status.value;
    const hasStatus = ({ counts }) => counts[status] && (status !== "passing" || HEALTH.every((one) => one === status || !counts[one]));
    // The overview counts a service under its worst state, and its links must find just as many.
    const selected = verdicts.filter(inSelectedDatacenter);
    const worst = worstStates(selected);
    const health = this.#health.value;
    const found = selected
      .filter((row) => !status || hasStatus(row))
      .filter((row) => !health || (row.state === health && worst.get(row.id) === health))
      .filter((row) => matchesWords(param("q"), [row.name, ...row.tags]))
      .sort((one, other) => rank(one) - rank(other) || hasOutage(other) - hasOutage(one)
        || byName(one.name, other.name) || byName(one.datacenter, other.datacenter));
    const { hasSeveral } = this.#datacenters;
    this.#showCount(serviceCount(found), serviceCount(verdicts), "service");
    return this.#results(found, "service", SERVICES_MAX, (shown) => table(["Service", "Health", "Instances", "Tags"], shown.map((row) => serviceRow(row, hasSeveral))));
  }

  #service({ verdicts, instances, partial }, failures) {
    if (!verdicts.length) {
      return partial ? unknownNotice(`This node knows of no instances of ${this.#name}`) : empty(`No instances of ${this.#name} are registered.`);
    }
    for (const verdict of verdicts.toSorted((one, other) => byName(one.datacenter, other.datacenter))) {
      const mark = badge(verdict.state, stateName(verdict) + this.#where(verdict.datacenter));
      this.#summary.append(make("span", {}, mark, " ", make("span", { class: "soft" }, verdict.lostAt ? "lost" : knownCounts(verdict))));
    }
    const selected = verdicts.filter(inSelectedDatacenter);
    const notices = selected.filter(remarkOn).map((verdict) => make("div", { class: "finding", "data-status": verdict.state }, remarkOn(verdict)));
    const isExplained = notices.length && !instances.some(inSelectedDatacenter);
    return isExplained ? notices : [...notices, this.#instances(instances, verdicts, failures)].flat();
  }

  #instances(instances, verdicts, failures) {
    // Where a service with roles passes, its critical instances only lack their role at the moment.
    const passesWithRoles = new Set(verdicts.filter((one) => one.state === "passing" && one.requiredTags.length).map(datacenterOf));
    const isStandby = (one) => healthOf(one) === "critical" && passesWithRoles.has(datacenterOf(one));
    const mark = (one) => badge(isStandby(one) ? "standby" : knownHealthOf(one, failures[one.node_id]));
    const status = this.#status.value;
    const found = instances
      .filter(inSelectedDatacenter)
      .filter((one) => !status || healthOf(one) === status)
      .filter((one) => matchesWords(param("q"), [one.id, one.node, endpoint(one), ...one.tags, ...pairs(one.meta)]))
      .sort((one, other) => isStandby(one) - isStandby(other) || byHealth(healthOf(one), healthOf(other)) || byName(one.node, other.node) || byName(one.id, other.id));
    this.#showCount(found.length, instances.length, "instance");
    return this.#results(found, "instance", INSTANCES_MAX, (shown) => shown.map((one) => this.#instanceCard(one, mark(one), failures[one.node_id])));
  }

  #where(datacenter) {
    return this.#datacenters.hasSeveral ? ` in ${datacenter}` : "";
  }

  #showCount(matching, total, noun) {
    this.#count.textContent = `${matching < total ? `${matching.toLocaleString()} of ` : ""}${counted(total, noun)}`;
  }

  /** Return the elements for the first `limit` matches. */
  #results(found, noun, limit, show) {
    if (!found.length) return empty(`No ${noun}s match. `, make("a", { href: link("services", this.#name) }, "Clear the filters"));
    const more = found.length - limit;
    return [show(found.slice(0, limit)), more > 0 ? empty(`${more.toLocaleString()} more are not shown. Narrow the search to find them.`) : null].flat();
  }

  #instanceCard(instance, mark, failure) {
    const href = this.#nodeLink(instance.node_id);
    return make(
      "article", { class: "instance" },
      make(
        "div", {},
        make("div", { class: "heading" }, make("h3", {}, instance.id), mark),
        make("div", { class: "where" }, endpoint(instance), " on ", href ? make("a", { href }, instance.node) : instance.node, this.#where(datacenterOf(instance))),
      ),
      make(
        "div", {}, chips([...instance.tags, ...pairs(instance.meta)]),
        maintenanceNotices(instance.checks), checkCards(instance.checks, `${instance.node_id}/${instance.id}`, failure),
      ),
    );
  }
}

function filter(name, label, any, values) {
  return make(
    "select", { id: `service-${name}`, "aria-label": label, onchange: (event) => setParams({ [name]: event.target.value }, { push: true }) },
    make("option", { value: "" }, any), values.map((value) => make("option", {}, value)),
  );
}

function serviceRow(service, showsDatacenter) {
  const href = link("services", service.name, { dc: showsDatacenter ? service.datacenter : null });
  const where = showsDatacenter ? make("span", { class: "soft datacenter" }, ` in ${service.datacenter}`) : null;
  const reasons = service.reasons.filter(Boolean).join("; ");
  const more = service.tags.length - TAGS_MAX;
  return make(
    "tr", { "data-service": service.name, onclick: (event) => event.target.closest("a") || go(href) },
    make("th", { scope: "row" }, make("a", { href }, service.name), where),
    make("td", {}, (service.state === "passing" ? statusMark : badge)(service.state, stateName(service))),
    make("td", {}, knownCounts(service), make("div", { class: "reason" }, remarkOn(service), reasons ? hint(reasons) : null)),
    make("td", {}, chips([...service.tags.slice(0, TAGS_MAX), ...(more > 0 ? [`+${more}`] : [])])),
  );
}

/** Explain a verdict that does not follow from the counts of instances, or return null. */
function remarkOn(verdict) {
  const { state, summary, requiredTags, counts } = verdict;
  if (verdict.lostAt) return lossNotice(verdict);
  if (state === NOT_COUNTED && verdict.id === "shoal") return hint("Status reports the members instead of their metrics service.");
  if (state === NOT_COUNTED) return hint("It raises no alert: it is not expected here, or only ephemeral members that have failed still list it.");
  const hasInstances = HEALTH.some((status) => counts[status]);
  const hasOnlyWarnings = counts.warning && !counts.passing;
  const isDownInMaintenance = state === "down" && !counts.critical;
  if (summary && (state === "unknown" || requiredTags.length || hasOnlyWarnings || isDownInMaintenance || !hasInstances)) return make("div", {}, summaryProse(summary));
  if (!requiredTags.length) return null;
  const standby = state === "passing" && counts.critical ? " The critical instances are on standby for another role." : "";
  return hint(`Required tags: ${requiredTags.join(", ")}.${standby}`);
}

const rank = ({ state }) => [...SERVICE_STATES, NOT_COUNTED].indexOf(state);
const hasOutage = ({ state, counts }) => state !== "passing" && counts.critical > 0;
const stateName = ({ state }) => (state === NOT_COUNTED ? "not counted" : state);
/** The API counts the instances on an unreachable member as critical. */
const knownCounts = ({ state, counts }) => (state === "unknown" ? "" : describeCounts(counts));
const serviceCount = (verdicts) => new Set(verdicts.map((verdict) => verdict.id)).size;
const hint = (text) => make("div", { class: "hint" }, text);
const pairs = (meta) => Object.entries(meta).map(([key, value]) => `${key}=${value}`);
const empty = (...content) => make("p", { class: "empty" }, content);
