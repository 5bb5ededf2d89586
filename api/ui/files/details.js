// The member panel: a member's facts, services and checks, and the evidence for its status.

import { change } from "./api.js";
import { byHealth, checkCards, endpoint, failureOf, healthOf, isMaintenance, knownHealthOf, maintenanceNotices } from "./checks.js";
import { byName, chips, make, redraw, roundTrip, statusMark, terms } from "./dom.js";
import { link } from "./location.js";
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

  /** `close` removes the member from the URL. */
  constructor(place, cluster, catalog, changes, close) {
    this.#place = place;
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#changes = changes;
    this.#close = make("button", { class: "offer", onclick: close }, "Close");
    place.append(make("div", { class: "heading" }, this.#title, this.#close), ...Object.values(this.#parts));
    place.addEventListener("keydown", (event) => event.key === "Escape" && close());
  }

  /** Show a member, or hide the panel if `id` is empty. A former member may be given by name. */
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
    const mark = member && this.#statusMark(member);
    const shown = [member, ago(member?.since), mark?.textContent];
    redraw(this.#parts.facts, shown, () => [member && make("dl", { class: "fields" }, facts(member, mark))]);
    const [story, health] = await Promise.all([
      this.#cluster.explain(id),
      member && member.status !== "left" ? this.#catalog.node(id).catch((error) => ({ error: error.explanation })) : {},
    ]);
    if (id !== this.#id) return;

    const parts = this.#parts;
    const checks = [health, ...(health.instances ?? [])].flatMap((owner) => owner.checks ?? []);
    const maintenance = health.maintenance;
    this.#title.textContent = member?.name ?? story.name ?? id;
    redraw(parts.notices, checks.filter(isMaintenance), () => maintenanceNotices(checks));
    const failure = member && failureOf(member, story, this.#cluster.isUnconfirmed(member));
    redraw(parts.health, { ...health, index: 0, failure }, () => servicesAndChecks(health, checks, failure));
    redraw(parts.history, story, () => [make("h3", {}, "History"), story.error ? hint(story.error) : evidence(story)]);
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

function servicesAndChecks({ instances, error }, checks, failure) {
  if (!instances) return error ? [make("h3", {}, "Services and checks"), statusMark("unknown"), hint(error)] : [];
  const rows = instances
    .toSorted((one, other) => byHealth(healthOf(one), healthOf(other)) || byName(one.id, other.id))
    .map((one) => make(
      "li", {}, make("a", { href: link("services", one.service), title: one.id }, one.id.startsWith(one.service) ? one.id : `${one.service} (${one.id})`),
      make("span", { class: "soft" }, endpoint(one)), statusMark(knownHealthOf(one, failure)),
    ));
  return [
    make("h3", {}, "Services"), rows.length ? make("ul", { class: "offered" }, rows) : hint("No services are registered on this member."),
    make("h3", {}, "Checks"), checkCards(checks, "member", failure),
  ];
}

function facts(member, mark) {
  const tags = Object.entries(member.tags).map(([key, value]) => `${key}=${value}`);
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
    ["tags", tags.length ? chips(tags) : null],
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
