// The panel of a member or an external node: its facts, services and checks, and the evidence for a member's status.

import { change, read } from "./api.js";
import { byHealth, checkCards, endpoint, failureOf, healthOf, isMaintenance, knownHealthOf, maintenanceNotices } from "./checks.js";
import { byName, chips, make, redraw, roundTrip, statusMark, terms } from "./dom.js";
import { EXTERNAL, parseExternalId } from "./external.js";
import { reinstatement } from "./former.js";
import { link } from "./location.js";
import { prose } from "./prose.js";
import { ago, readTime, timestamp } from "./time.js";

export class DetailsView {
  #place;
  #cluster;
  #catalog;
  #former;
  #changes;
  #redirect;
  #id = "";
  #title = make("h2");
  #close;
  #parts = Object.fromEntries(["notices", "facts", "health", "history", "actions"].map((name) => [name, make("div", { class: name })]));

  /** `close` removes the node from the URL, and `redirect` replaces it with the member that has an ID. */
  constructor(place, cluster, catalog, former, changes, close, redirect) {
    this.#place = place;
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#former = former;
    this.#changes = changes;
    this.#redirect = redirect;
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
      this.#showTitle(member?.name ?? "");
      this.#close.focus();
    }
    const isExternal = !member && !!parseExternalId(id);
    this.#place.ariaLabel = isExternal ? "External node" : "Member";
    if (isExternal) await this.#renderExternal(id);
    else if (member) await this.#renderMember(id, member);
    else await this.#renderUnlisted(id);
  }

  #showTitle(name) {
    redraw(this.#title, name, () => [name]);
  }

  async #renderExternal(id) {
    const node = this.#catalog.external.get(id);
    const { name, datacenter } = node ?? parseExternalId(id);
    const parts = this.#parts;
    this.#showTitle(name);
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

  /** Show a name or ID that the member list does not have. Its member was revoked or removed, or is listed under another spelling. */
  async #renderUnlisted(wanted) {
    const [story, { entries = [], revocation, error }] = await Promise.all([
      this.#cluster.explain(wanted), this.#former.find(wanted).catch((error) => ({ error })),
    ]);
    if (wanted !== this.#id) return;

    const [last] = entries;
    const listed = this.#listedAs(wanted, story, last);
    if (listed) {
      // An external node may have exactly this name, so wait for the catalog's first poll.
      if (this.#catalog.isKnown || this.#catalog.error || this.#cluster.isStale) this.#redirect(listed.id);
      return;
    }

    const parts = this.#parts;
    this.#showTitle(story.name ?? last?.name ?? wanted);
    const absence = error ? notice("unknown", "Unknown", prose(error.explanation)) : this.#explainUnlisted(story, last, revocation);
    redraw(parts.notices, absence?.textContent ?? null, () => [absence]);
    const known = [["ID", last?.id ?? revocation?.id], ["last address", last?.address], ["datacenter", last?.datacenter]];
    redraw(parts.facts, known, () => [make("dl", { class: "fields" }, terms(known))]);
    redraw(parts.health, null, () => []);
    redraw(parts.history, [story, entries], () => (
      last || story.entries ? [make("h3", {}, "History"), story.entries ? evidence(story) : recorded(entries)] : []
    ));
    redraw(parts.actions, [revocation, last?.name], () => (revocation ? [
      make("h3", {}, "Actions"),
      make("div", { class: "tools" }, this.#changes.offer(reinstatement(revocation.id, last, () => this.render(this.#id)))),
    ] : []));
  }

  /** Return the listed member that a name or ID stands for. A former member with exactly that name comes before one in another case. */
  #listedAs(wanted, story, last) {
    const { members } = this.#cluster;
    if (story.id || last?.name === wanted) return members.get(story.id ?? last.id);
    const named = [...members.values()].filter((member) => member.name.toLowerCase() === wanted.toLowerCase());
    return members.get(wanted.toUpperCase()) ?? named.find((member) => member.status === "alive") ?? named[0] ?? members.get(last?.id);
  }

  /** Return a notice of why the member list has no such member, or null until the catalog has been read. */
  #explainUnlisted(story, last, revocation) {
    const when = (time) => timestamp(readTime(time));
    if (revocation) return notice("left", "Revoked", `This member was revoked at ${when(revocation.at)}, and cannot rejoin until it is reinstated.`);
    if (last?.event === "member-reap") return notice("left", "Removed", `This member was removed from the member list at ${when(last.time)}.`);
    if (this.#cluster.about.partial) return notice("unknown", "Unknown", "This node is not in sync with its cluster, and does not list this member.");
    if (last || story.id) return notice("left", "Not a member", "This node no longer lists this member.");
    // A name that was never a member's may be that of an external node.
    if (this.#catalog.error) return unknownExternal(this.#catalog.error.explanation);
    if (!this.#catalog.isKnown) return null;
    return notice("left", "Not found", "No member or external node has this name or ID, and the history has no such member.");
  }

  async #renderMember(id, member) {
    const mark = this.#statusMark(member);
    const shown = [member, ago(member.since), mark.textContent];
    redraw(this.#parts.facts, shown, () => [make("dl", { class: "fields" }, facts(member, mark))]);
    const [story, health, maintenance] = await Promise.all([
      this.#cluster.explain(id),
      member.status !== "left" ? this.#catalog.node(id).catch((error) => ({ error: error.explanation })) : {},
      // Unlike the checks, this needs no `service:read`.
      member.is_local && !this.#cluster.isStale ? read("/v1/cluster/maintenance").catch(() => null) : null,
    ]);
    if (id !== this.#id) return;

    const parts = this.#parts;
    const checks = allChecks(health);
    this.#showTitle(member.name);
    redraw(parts.notices, [checks.filter(isMaintenance), maintenance, health.error], () => (
      health.error && maintenance?.enabled ? [notice("maintenance", "Node in maintenance", maintenance.reason)] : maintenanceNotices(checks)
    ));
    const failure = failureOf(member, story, this.#cluster.isUnconfirmed(member));
    redraw(parts.health, { ...health, index: 0, failure }, () => servicesAndChecks(health, checks, failure));
    redraw(parts.history, story, () => [make("h3", {}, "History"), story.error ? hint(prose(story.error, [id])) : evidence(story)]);
    redraw(parts.actions, [id, member.status, maintenance], () => [
      make("h3", {}, "Actions"), make("div", { class: "tools" }, this.#offers(member, maintenance)),
    ]);
    // The evidence matters most for a member that is not alive.
    const [first, second] = member.status === "alive" ? [parts.health, parts.history] : [parts.history, parts.health];
    if (first.nextSibling !== second) second.before(first);
  }

  #statusMark(member) {
    if (this.#cluster.isStale) return statusMark("unknown", `unknown (was ${member.status})`);
    return this.#cluster.isUnconfirmed(member) ? statusMark("unknown", "unreachable, may be running") : statusMark(member.status);
  }

  #offers(member, maintenance) {
    if (member.is_local) return maintenance ? this.#offerMaintenance(member, maintenance) : hint("Whether this node is in maintenance is unknown.");
    const offers = [this.#changes.offer({
      title: "Revoke", subject: member.name, name: member.name,
      effect: `${member.name} will be expelled from the cluster until it is reinstated. If its machine may be compromised, also rotate the cluster key.`,
      signed: [
        ["", `shoal peers delete ${member.id} --keep-key`],
        ["Or, to rotate the cluster key as well:", `shoal peers delete ${member.id} --rotate`],
      ],
      run: () => change("POST", "/v1/cluster/revocations", { id: member.id, revoked: true }),
    })];
    if (member.status !== "alive" && member.status !== "left") offers.unshift(this.#changes.offer({
      title: "Force leave", subject: member.name, name: member.name,
      effect: `${member.name} will be marked as left on all nodes. If it is still running and reachable, it will rejoin.`,
      run: () => change("POST", "/v1/cluster/force-leave", { node: member.id }),
    }));
    return offers;
  }

  #offerMaintenance(member, { enabled }) {
    const run = async (why) => {
      await change("PUT", "/v1/cluster/maintenance", { enabled: !enabled, reason: why });
      this.#catalog.poll();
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
    ["address", member.is_dial_only ? `${member.address} (dial-only)` : member.address],
    ["gateways", member.is_dial_only ? member.gateways.join(", ") || "none" : ""],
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

function recorded(entries) {
  return make("ol", { class: "story" }, entries.map((entry) => make(
    "li", {}, make("div", { class: "soft" }, timestamp(readTime(entry.time))), entry.text,
  )));
}

function evidence(story) {
  if (!story.entries.length) return make("p", { class: "hint" }, "No events are recorded for this member.");
  return make("ol", { class: "story" }, story.entries.toReversed().map((entry) => make(
    "li", {}, make("div", { class: "soft" }, timestamp(readTime(entry.time)), " ", statusMark(entry.status)), entry.text,
    entry.paths.length ? make("ul", {}, entry.paths.map((path) => make("li", {}, path))) : null,
    entry.awareness ? make("div", { class: "hint" }, `This node was degraded at the time (awareness ${entry.awareness})`) : null,
  )));
}
