// The header and the page's title: the verdict, the member counts, and the notices that apply to every view.

import { datacenterOf } from "./datacenter.js";
import { badge, byName, counted, make, redraw, statusMark, terms } from "./dom.js";
import { link } from "./location.js";
import { prose } from "./prose.js";
import { verdictOf } from "./status.js";
import { timestamp } from "./time.js";

const MISSING_SHOWN_MAX = 10;
const place = (id) => document.getElementById(id);

export class HeaderView {
  #cluster;
  #catalog;
  #status;
  #logIn;

  /** `logIn` prompts for a token. */
  constructor(cluster, catalog, status, logIn) {
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#status = status;
    this.#logIn = logIn;
  }

  /** `view` is the ID of the open view. */
  render(view) {
    const members = [...this.#cluster.members.values()];
    const counts = { alive: 0, suspect: 0, failed: 0, left: 0 };
    for (const member of members) counts[member.status] += 1;
    this.#showFacts(counts, new Set(members.map(datacenterOf)).size > 1);
    this.#showVerdict();
    this.#showTitle(counts);
    this.#showConnection();
    this.#showStale();
    this.#showOutage(members, view);
    this.#showPartial();
  }

  #showFacts(counts, hasSeveralDatacenters) {
    const { about, members, shortId, isStale } = this.#cluster;
    const own = members.get(about.local_id);
    const datacenter = own && hasSeveralDatacenters ? datacenterOf(own) : null;
    const live = counts.alive + counts.suspect;
    const shown = Object.keys(counts).filter((status) => counts[status] || status === "alive");
    const count = (status) => make(
      "a", { class: `status ${status}`, href: link("members", "", { q: `status=${status}` }) },
      `${counts[status].toLocaleString()} ${status}`,
    );
    const current = () => [
      ["members", shown.map(count)],
      // Events update the live count at once, but `agreeing` changes only when the list is fetched again.
      ["in sync", `${Math.min(about.agreeing, live).toLocaleString()} of ${live.toLocaleString()}`],
      ["awareness", about.awareness ? `${about.awareness} (probes slowed)` : null],
    ];
    redraw(place("facts"), [own?.name, datacenter, shortId, counts, about.agreeing, about.awareness, isStale], () => terms([
      ["this node", own?.name],
      ["datacenter", datacenter && make("span", { class: "datacenter" }, datacenter)],
      ["cluster", shortId],
      ...(isStale ? [["members", statusMark("unknown")]] : current()),
    ]));
  }

  #showVerdict() {
    const { report, error } = this.#status;
    const verdict = verdictOf(report, this.#catalog);
    let text = verdict;
    if (verdict === "unknown") text = report ? "services unknown" : "status unknown";
    else if (report.findings.length) text += `: ${counted(report.findings.length, "problem")}`;
    place("verdict").hidden = !report && !error;
    redraw(place("verdict"), text, () => [badge(verdict, text)]);
  }

  /** A hidden page gets no new verdicts, so its title relies on the event stream alone. */
  #showTitle({ alive, suspect, failed }) {
    const verdict = !document.hidden && verdictOf(this.#status.report, this.#catalog);
    let summary = [verdict, failed && `${failed} failed`, `${alive + suspect} live`].filter(Boolean).join(", ");
    if (this.#cluster.isStale) summary = "Unknown";
    else if (this.#cluster.about.isolated) summary = "Isolated";
    document.title = `${summary}: Shoal`;
  }

  #showConnection() {
    const { isStreaming, isStale, error } = this.#cluster;
    const isLive = isStreaming && !isStale;
    let text = isLive ? "live" : "reconnecting";
    if (error?.needsToken) text = "signed out";
    else if (isStreaming === null && !isStale) text = "connecting";
    redraw(place("live"), text, () => [text]);
    place("live").className = isLive ? "is-live" : "is-broken";
  }

  #showStale() {
    const { isStale, error, heardAt } = this.#cluster;
    const reason = error?.explanation;
    place("stale").hidden = !isStale;
    redraw(place("stale"), isStale && [reason, heardAt], () => (isStale ? [
      statusMark("unknown", "The cluster's state is unknown."),
      prose(` ${reason} The last update was at `), make("time", {}, timestamp(heardAt)), ". ",
      error.needsToken && make("button", { onclick: () => this.#logIn(reason) }, "Sign in"),
    ] : []));
  }

  /** Name the datacenters that status finds to be down. The overview has the finding itself. */
  #showOutage(members, view) {
    const findings = this.#status.report?.findings.filter((finding) => finding.kind === "datacenter-down") ?? [];
    const names = new Set(findings.flatMap((finding) => finding.members));
    const failed = members.filter((member) => member.status === "failed" && names.has(member.name));
    const datacenters = [...new Set(failed.map(datacenterOf))].sort(byName);
    const subject = datacenters.length === 1 ? `Datacenter ${datacenters[0]} is` : `Datacenters ${datacenters.join(", ")} are`;
    place("outage").hidden = !datacenters.length || view === "overview";
    redraw(place("outage"), datacenters, () => (datacenters.length ? [
      statusMark("down", `${subject} down or unreachable.`), " ", make("a", { href: link("overview") }, "See what to do"),
    ] : []));
  }

  #showPartial() {
    const { about, isStale } = this.#cluster;
    const missing = Object.values(about.missing ?? {}).sort();
    const more = missing.length > MISSING_SHOWN_MAX ? ` and ${missing.length - MISSING_SHOWN_MAX} more` : "";
    place("partial").hidden = !about.partial || isStale;
    redraw(place("partial"), [about.isolated, missing], () => [
      statusMark("unknown", `This node is ${about.isolated ? "isolated from" : "not in sync with"} its cluster.`),
      " Members that are failed or missing here may be running.",
      missing.length ? ` Missing: ${missing.slice(0, MISSING_SHOWN_MAX).join(", ")}${more}.` : "",
    ]);
  }
}
