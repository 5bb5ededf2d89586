// One member: what it says of itself, and why this node holds it alive, suspect, failed or left.

import { change, read } from "./api.js";
import { ago, clock, make, readTime, roundTrip, statusMark, terms } from "./dom.js";

export class DetailsView {
  #place;
  #cluster;
  #changes;
  #id = "";
  #shown = "";

  constructor(place, cluster, changes) {
    this.#place = place;
    this.#cluster = cluster;
    this.#changes = changes;
    place.addEventListener("keydown", (event) => event.key === "Escape" && this.close());
  }

  /** Show a member, and the evidence about it. */
  async open(id) {
    this.#id = id;
    this.#shown = "";
    this.#place.hidden = false;
    await this.render();
    this.#place.querySelector("button")?.focus();
  }

  close() {
    this.#id = "";
    this.#place.hidden = true;
  }

  /** Show the evidence again, where there is more. */
  async render() {
    const member = this.#cluster.members.get(this.#id);
    const version = JSON.stringify([this.#id, member?.status, member?.incarnation, member?.since]);
    if (!this.#id || version === this.#shown) return;
    this.#shown = version;
    const story = await read(`/v1/cluster/explain/${this.#id}`).catch((error) => ({ entries: [], error: error.message }));
    const offers = member ? await this.#offers(member) : [];
    if (version !== this.#shown) return;
    this.#place.replaceChildren(
      make(
        "header", {}, make("h2", {}, member?.name ?? story.name ?? "Former member"),
        make("button", { onclick: () => this.close(), "aria-label": "Close" }, "Close"),
      ),
      make("dl", {}, member ? facts(member) : []),
      make("h3", {}, "History"),
      story.error ? make("p", { class: "hint" }, story.error) : evidence(story),
      ...(member ? [make("h3", {}, "Actions"), make("div", { class: "tools" }, offers)] : []),
    );
  }

  async #offers(member) {
    if (member.is_local) return [await this.#offerMaintenance(member)];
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

  async #offerMaintenance(member) {
    const { enabled, reason } = await read("/v1/cluster/maintenance").catch(() => ({}));
    const run = async (why) => {
      await change("PUT", "/v1/cluster/maintenance", { enabled: !enabled, reason: why });
      this.#shown = "";
      await this.render();
    };
    return this.#changes.offer(enabled
      ? { title: "End maintenance", name: member.name, run, effect: `The services on ${member.name} will be available again. Reason for maintenance: ${reason || "none given"}.` }
      : { title: "Start maintenance", name: member.name, run, reason: "Reason", effect: `The services on ${member.name} will be marked critical, so that clients use other instances. The node stays in the cluster.` });
  }
}

function facts(member) {
  return terms([
    ["status", statusMark(member.status)],
    ["last change", member.since ? `${ago(member.since)} ago` : ""],
    ["address", member.address],
    ["RTT", member.is_local ? "" : roundTrip(member.rtt_s)],
    ["ID", member.id],
    ["incarnation", member.incarnation],
    ["version", `${member.version}, protocol ${member.protocol.current}`],
    ["region", member.region],
    ["datacenter", member.datacenter],
    ["display name", member.display_name],
    ...Object.entries(member.tags).map(([key, value]) => [`tag ${key}`, value]),
  ]);
}

function evidence(story) {
  if (!story.entries.length) return make("p", { class: "hint" }, "No events are recorded for this member.");
  return make("ol", { class: "story" }, story.entries.toReversed().map((entry) => make(
    "li", {}, make("div", { class: "soft" }, clock(readTime(entry.time)), " ", statusMark(entry.status)), entry.text,
    entry.paths.length ? make("ul", {}, entry.paths.map((path) => make("li", {}, path))) : null,
    entry.awareness ? make("div", { class: "hint" }, `This node was degraded at the time (awareness ${entry.awareness})`) : null,
  )));
}
