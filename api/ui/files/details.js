// The panel of a member or an external node: its facts, services and checks, and the evidence for a member's status.

import { change } from "./api.js";
import { byHealth, checkCards, endpoint, failureOf, healthOf, isMaintenance, knownHealthOf, maintenanceNotices } from "./checks.js";
import { byName, chips, make, redraw, roundTrip, statusMark, terms } from "./dom.js";
import { EXTERNAL, parseExternalId } from "./external.js";
import { link } from "./location.js";
import { prose } from "./prose.js";
import { ago, localizeTimes, readTime, timestamp } from "./time.js";

export class DetailsView {
  #place;
  #cluster;
  #catalog;
  #changes;
  #id = "";
  #title = make("h2");
  #close;
  #parts = Object.fromEntries(["notices", "facts", "health", "history", "actions"].map((name) => [name, make("div", { class: name })]));

  /** `close` removes the node from the URL. */
  constructor(place, cluster, catalog, changes, close) {
    this.#place = place;
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#changes = changes;
    this.#close = make("button", { class: "offer", onclick: close }, "Close");
    place.append(make("div", { class: "heading" }, this.#title, this.#close), ...Object.values(this.#parts));
    place.addEventListener("keydown", (event) => event.key === "Escape" && close());
  }

  /** Show a member or an external node, or hide the panel if `id` is empty. A former member may be given by name. */
  async render(id) {
    const isNew = id !== this.#id;
    this.#id = id;
    this.#place.hidden = !id;
    if (!id) return;
    const member = this.#cluster.members.get(id);
    if (isNew) {
      for (const part of Object.values(this.#parts)) redraw(part, null, () => []);
      this.#title.textContent = member?.name ?? "";
      this.#close.focus();
    }
    const isExternal = !member && !!parseExternalId(id);
    this.#place.ariaLabel = isExternal ? "External node" : "Member";
    if (isExternal) await this.#renderExternal(id);
    else await this.#renderMember(id, member);
  }

  async #renderExternal(id) {
    const node = this.#catalog.external.get(id);
    const { name, datacenter } = node ?? parseExternalId(id);
    const parts = this.#parts;
    this.#title.textContent = name;
    const shown = node && [node.datacenter, node.address, node.taggedAddresses, node.tags];
    redraw(parts.facts, shown ?? null, () => [node && make("dl", { class: "fields" }, externalFacts(node))]);
    const health = node ? await this.#catalog.node(node.catalogId).catch((error) => ({ error: error.explanation })) : {};
    if (id !== this.#id) return;

    const checks = allChecks(health);
    const absence = node ? null : this.#explainAbsence(datacenter);
    redraw(parts.notices, [absence?.textContent, checks.filter(isMaintenance)], () => [absence, maintenanceNotices(checks)]);
    redraw(parts.health, { ...health, index: 0 }, () => [servicesAndChecks(health, checks), health.instances && hint(
      checks.length ? "Shoal does not run these checks. Each keeps the status that it was last registered with." : "No checks are registered, so its services count as passing.",
    )]);
    redraw(parts.history, name, () => [
      make("h3", {}, "History"),
      make("a", { href: link("timeline", "", { range: "24h", q: name, member: id }) }, "See its events in the last 24 hours"),
    ]);
    if (parts.health.nextSibling !== parts.history) parts.history.before(parts.health);
  }

  /** Return a notice about an external node that the catalog does not list, or null until the catalog has been read. */
  #explainAbsence(datacenter) {
    const error = this.#cluster.error ?? this.#catalog.error;
    if (error) return unknownExternal(error.explanation);
    if (!this.#catalog.isKnown) return null;
    if (this.#cluster.about.partial) return unknownExternal("This node is not in sync with its cluster, and does not know this one.");
    return notice("left", "Not in the catalog", `There is no external node of this name in ${datacenter}. It may have been deregistered.`);
  }

  async #renderMember(id, member) {
    const mark = member && this.#statusMark(member);
    const shown = [member, ago(member?.since), mark?.textContent];
    redraw(this.#parts.facts, shown, () => [member && make("dl", { class: "fields" }, facts(member, mark))]);
    const [story, health] = await Promise.all([
      this.#cluster.explain(id),
      member && member.status !== "left" ? this.#catalog.node(id).catch((error) => ({ error: error.explanation })) : {},
    ]);
    if (id !== this.#id) return;

    const parts = this.#parts;
    const checks = allChecks(health);
    const maintenance = health.maintenance;
    this.#title.textContent = member?.name ?? story.name ?? id;
    // A name that was never a member's may be that of an external node.
    const doubt = !member && story.error && this.#catalog.error?.explanation;
    redraw(parts.notices, [doubt, checks.filter(isMaintenance)], () => [doubt && unknownExternal(doubt), maintenanceNotices(checks)]);
    const failure = member && failureOf(member, story, this.#cluster.isUnconfirmed(member));
    redraw(parts.health, { ...health, index: 0, failure }, () => servicesAndChecks(health, checks, failure));
    redraw(parts.history, story, () => [make("h3", {}, "History"), story.error ? hint(prose(story.error, [id])) : evidence(story)]);
    redraw(parts.actions, [id, member?.status, maintenance], () => (
      member ? [make("h3", {}, "Actions"), make("div", { class: "tools" }, this.#offers(member, maintenance))] : []
    ));
    // The evidence matters most for a member that is not alive.
    const [first, second] = member?.status === "alive" ? [parts.health, parts.history] : [parts.history, parts.health];
    if (first.nextSibling !== second) second.before(first);
  }

  #statusMark(member) {
    if (this.#cluster.isStale) return statusMark("unknown", `unknown (was ${member.status})`);
    return this.#cluster.isUnconfirmed(member) ? statusMark("unknown", "unreachable, may be running") : statusMark(member.status);
  }

  #offers(member, maintenance) {
    if (member.is_local) return [this.#offerMaintenance(member, maintenance)];
    const offers = [this.#changes.offer({
      title: "Revoke", name: member.name,
      effect: `${member.name} will be expelled from the cluster until it is reinstated. If its machine may be compromised, also rotate the cluster key.`,
      run: () => change("POST", "/v1/cluster/revocations", { id: member.id, revoked: true }),
    })];
    if (member.status !== "alive" && member.status !== "left") offers.unshift(this.#changes.offer({
      title: "Force leave", name: member.name,
      effect: `${member.name} will be marked as left on all nodes. If it is still running and reachable, it will rejoin.`,
      run: () => change("POST", "/v1/cluster/force-leave", { node: member.id }),
    }));
    return offers;
  }

  #offerMaintenance(member, maintenance) {
    const enabled = !!maintenance;
    const run = async (why) => {
      await change("PUT", "/v1/cluster/maintenance", { enabled: !enabled, reason: why });
      await this.#catalog.poll();
    };
    return this.#changes.offer(enabled
      ? { title: "End maintenance", name: member.name, run, effect: `The services on ${member.name} will be available again.` }
      : { title: "Start maintenance", name: member.name, run, reason: "Reason", effect: `The services on ${member.name} will be taken out of discovery, so that clients use other instances. The node stays in the cluster.` });
  }
}

const hint = (text) => make("p", { class: "hint" }, text);
const notice = (status, title, text) => make("p", { class: "notice" }, make("strong", { class: `status ${status}` }, title), " ", text);
const unknownExternal = (reason) => notice("unknown", "External nodes are unknown", prose(reason));
const allChecks = (health) => [health, ...(health.instances ?? [])].flatMap((owner) => owner.checks ?? []);

function servicesAndChecks({ instances, error }, checks, failure) {
  if (!instances) return error ? [make("h3", {}, "Services and checks"), statusMark("unknown"), hint(prose(error))] : [];
  const rows = instances
    .toSorted((one, other) => byHealth(healthOf(one), healthOf(other)) || byName(one.id, other.id))
    .map((one) => make(
      "li", {}, make("a", { href: link("services", one.service), title: one.id }, one.id.startsWith(one.service) ? one.id : `${one.service} (${one.id})`),
      make("span", { class: "soft" }, endpoint(one)), statusMark(knownHealthOf(one, failure)),
    ));
  return [
    make("h3", {}, "Services"), rows.length ? make("ul", { class: "offered" }, rows) : hint("No services are registered on this node."),
    make("h3", {}, "Checks"), checkCards(checks, "member", failure),
  ];
}

function pairChips(values) {
  const pairs = Object.entries(values).map(([key, value]) => `${key}=${value}`);
  return pairs.length ? chips(pairs) : null;
}

function externalFacts(node) {
  return terms([
    ["kind", statusMark(EXTERNAL, "external node, without an agent")],
    ["address", node.address],
    ["other addresses", pairChips(node.taggedAddresses)],
    ["datacenter", node.datacenter],
    ["metadata", pairChips(node.tags)],
  ]);
}

function facts(member, mark) {
  return terms([
    ["status", mark],
    ...(member.restarting_until && member.status === "alive" ? [["restarting until", timestamp(readTime(member.restarting_until))]] : []),
    ["last change", member.since ? `${timestamp(member.since)} (${ago(member.since)} ago)` : ""],
    ["address", member.address],
    ["RTT", member.is_local || member.rtt_s === null ? "" : roundTrip(member.rtt_s)],
    ["ID", member.id],
    ["incarnation", member.incarnation],
    ["version", `${member.version}, protocol ${member.protocol.current}`],
    ["region", member.region],
    ["datacenter", member.datacenter],
    ["display name", member.display_name],
    ["tags", pairChips(member.tags)],
  ]);
}

function evidence(story) {
  if (!story.entries.length) return make("p", { class: "hint" }, "No events are recorded for this member.");
  return make("ol", { class: "story" }, story.entries.toReversed().map((entry) => make(
    "li", {}, make("div", { class: "soft" }, timestamp(readTime(entry.time)), " ", statusMark(entry.status)), localizeTimes(entry.text),
    entry.paths.length ? make("ul", {}, entry.paths.map((path) => make("li", {}, path))) : null,
    entry.awareness ? make("div", { class: "hint" }, `This node was degraded at the time (awareness ${entry.awareness})`) : null,
  )));
}
