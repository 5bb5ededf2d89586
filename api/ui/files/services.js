// The Services tab: a searchable list, or the instances of the service that the URL names. Failing ones come first.

import { HEALTH, SERVICE_HEALTH, byHealth, checkCards, describeCounts, endpoint, failureOf, healthOf, maintenanceNotices, serviceHealth } from "./checks.js";
import { EXPLANATIONS_MAX } from "./cluster.js";
import { badge, byName, chips, counted, make, redraw, statusMark, table } from "./dom.js";
import { current, go, link, param, setParams } from "./location.js";

/** Rows and cards drawn at once. The search finds the others. */
const SERVICES_MAX = 1000;
const INSTANCES_MAX = 200;
const TAGS_MAX = 4;

export class ServicesView {
  #cluster;
  #catalog;
  #memberLink;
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
  #health = filter("health", "Filter by service health", "Any health", SERVICE_HEALTH);
  #status = filter("status", "Filter by instance status", "Any instance", HEALTH);
  #summary = make("span", { class: "chips summary" });

  /** `memberLink` returns the href that opens a member's panel, or null for a node that is not a member. */
  constructor(place, cluster, catalog, memberLink) {
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#memberLink = memberLink;
    place.append(this.#title, make("div", { class: "tools" }, this.#search, this.#health, this.#status, this.#count), this.#body);
  }

  async render() {
    const href = location.hash;
    const name = current().item;
    if (this.#search.value !== param("q")) this.#search.value = param("q");
    this.#status.value = HEALTH.includes(param("status")) ? param("status") : "";
    this.#health.value = SERVICE_HEALTH.includes(param("health")) ? param("health") : "";
    const response = await (name ? this.#catalog.instances(name) : this.#catalog.services()).catch((error) => ({ error: error.message }));
    const failures = await this.#failures(response.instances ?? []);
    if (href !== location.hash) return;

    const isNewPage = name !== this.#name;
    if (isNewPage && !this.#name) this.#list.top = this.#body.scrollTop;
    if (!name) this.#list.href = href;
    this.#name = name;
    this.#search.placeholder = this.#search.ariaLabel = name ? "Search instances" : "Search by name or tag";
    this.#title.hidden = !name;
    this.#health.hidden = !!name;
    this.#body.classList.toggle("cards", !!name);
    redraw(this.#title, name, () => [make("a", { href: this.#list.href }, "Services"), make("span", { class: "soft" }, "/"), make("h2", { tabindex: "-1" }, name), this.#summary]);
    redraw(this.#body, [href, { ...response, index: 0 }, failures], () => {
      this.#count.textContent = this.#summary.textContent = "";
      if (response.error) return [empty(response.error)];
      return [
        response.partial ? make("p", { class: "notice" }, "This node is not in sync with its cluster, so this list may be incomplete.") : null,
        name ? this.#instances(response.instances, failures) : this.#services(response.services),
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
    return Object.fromEntries(failed.map((member, index) => [member.id, failureOf(member, explanations[index])]));
  }

  #services(services) {
    if (!services.length) {
      return empty("No services are registered. To add one, run ", make("code", {}, "shoal services register web --port 8080"), ".");
    }
    const rows = services.map((service) => {
      const counts = { ...service, critical: service.critical - service.maintenance };
      return { ...counts, health: serviceHealth(counts) };
    });
    const status = this.#status.value;
    const found = rows
      .filter((row) => !status || (status === "passing" ? row.passing === row.instances : row[status]))
      .filter((row) => [row.health, ""].includes(this.#health.value) && matches([row.name, ...row.tags]))
      .sort((one, other) => rank(one) - rank(other) || !one.critical - !other.critical || byName(one.name, other.name));
    return this.#results(found, rows.length, "service", SERVICES_MAX, (shown) => table(["Service", "Health", "Instances", "Tags"], shown.map(serviceRow)));
  }

  #instances(instances, failures) {
    if (!instances.length) return empty(`No instances of ${this.#name} are registered.`);
    const counts = Object.fromEntries(HEALTH.map((status) => [status, instances.filter((one) => healthOf(one) === status).length]));
    this.#summary.append(badge(serviceHealth(counts)), make("span", { class: "soft" }, describeCounts(counts)));
    const status = this.#status.value;
    const found = instances
      .filter((one) => (!status || healthOf(one) === status) && matches([one.id, one.node, endpoint(one), ...one.tags, ...pairs(one.meta)]))
      .sort((one, other) => byHealth(healthOf(one), healthOf(other)) || byName(one.node, other.node) || byName(one.id, other.id));
    return this.#results(found, instances.length, "instance", INSTANCES_MAX, (shown) => shown.map((one) => this.#instanceCard(one, failures[one.node_id])));
  }

  /** Show the number of matches, and return the elements for the first `limit` of them. */
  #results(found, total, noun, limit, show) {
    this.#count.textContent = `${found.length < total ? `${found.length.toLocaleString()} of ` : ""}${counted(total, noun)}`;
    if (!found.length) return empty(`No ${noun}s match. `, make("a", { href: link("services", this.#name) }, "Clear the filters"));
    const more = found.length - limit;
    return [show(found.slice(0, limit)), more > 0 ? empty(`${more.toLocaleString()} more are not shown. Narrow the search to find them.`) : null].flat();
  }

  #instanceCard(instance, failure) {
    const href = this.#memberLink(instance.node_id);
    return make(
      "article", { class: "instance" },
      make(
        "div", {},
        make("div", { class: "heading" }, make("h3", {}, instance.id), badge(healthOf(instance))),
        make("div", { class: "where" }, endpoint(instance), " on ", href ? make("a", { href }, instance.node) : instance.node),
      ),
      make(
        "div", {}, chips([...instance.tags, ...pairs(instance.meta)]),
        maintenanceNotices(instance.checks), checkCards(instance.checks, `${instance.node}/${instance.id}`, failure),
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

function serviceRow(service) {
  const href = link("services", service.name);
  const reasons = service.maintenance_reasons.filter(Boolean).join("; ");
  const more = service.tags.length - TAGS_MAX;
  return make(
    "tr", { "data-service": service.name, onclick: (event) => event.target.closest("a") || go(href) },
    make("th", { scope: "row" }, make("a", { href }, service.name)),
    make("td", {}, (service.health === "passing" ? statusMark : badge)(service.health)),
    make("td", {}, describeCounts(service), reasons ? make("div", { class: "hint reason" }, reasons) : null),
    make("td", {}, chips([...service.tags.slice(0, TAGS_MAX), ...(more > 0 ? [`+${more}`] : [])])),
  );
}

/** Return whether every word of the search occurs in one of the texts. */
function matches(texts) {
  const text = texts.join(" ").toLowerCase();
  return param("q").toLowerCase().split(/\s+/).every((word) => text.includes(word));
}

const rank = (service) => SERVICE_HEALTH.indexOf(service.health);
const pairs = (meta) => Object.entries(meta).map(([key, value]) => `${key}=${value}`);
const empty = (...content) => make("p", { class: "empty" }, content);
