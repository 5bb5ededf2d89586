// The Overview tab: the verdict, counts and findings of `shoal status`.

import { badge, counted, make, redraw, statusMark } from "./dom.js";
import { link } from "./location.js";
import { prose, summaryProse } from "./prose.js";
import { verdictOf } from "./status.js";
import { localizeTimes, readTime, timestamp } from "./time.js";

/** Names listed per finding. */
const NAMES_MAX = 12;
/** Their summaries name checks, external nodes or tokens, which can contain backticks. */
const KINDS_WITH_OTHER_NAMES = ["node-check-failing", "token-expiring"];
/** Their summaries give a time in UTC. In any other, what looks like a time is part of a name. */
const KINDS_WITH_TIMES = ["certificate-expiring", "ca-not-valid"];
const HEADLINES = {
  healthy: "The cluster is healthy",
  degraded: "The cluster is degraded",
  critical: "The cluster is in a critical state",
  unknown: "The health of services is unknown",
};

export class OverviewView {
  #cluster;
  #catalog;
  #status;
  #logIn;
  #findExternal;
  #verdict = make("h2");
  #checked = make("p", { class: "hint" });
  #banner = make("div", { class: "verdict" }, this.#verdict, this.#checked);
  #body = make("div");

  /** `logIn` prompts for a token. `findExternal` returns the external node that a name refers to, if any. */
  constructor(place, cluster, catalog, status, logIn, findExternal) {
    this.#cluster = cluster;
    this.#catalog = catalog;
    this.#status = status;
    this.#logIn = logIn;
    this.#findExternal = findExternal;
    place.append(make("div", { class: "page" }, this.#banner, this.#body));
  }

  render() {
    const { report, error } = this.#status;
    const verdict = verdictOf(report, this.#catalog);
    this.#banner.dataset.verdict = verdict;
    if (!report) {
      this.#verdict.replaceChildren(statusMark("unknown", error ? "The cluster's status is unknown" : "Checking the cluster…"));
      this.#checked.replaceChildren(...prose(error?.explanation ?? "Waiting for the members to report."));
      redraw(this.#body, !!error?.needsToken, () => [error?.needsToken && make(
        "p", {}, make("button", { class: "offer", onclick: () => this.#logIn(error.signInReason) }, "Sign in with another token"),
      )]);
      return;
    }
    const { findings, notes, not_asked: notAsked } = report;
    const hasServices = this.#catalog.isKnown;
    const isPartial = !!this.#cluster.about.partial;
    const hasLoss = report.note_kinds.includes("packet-loss");
    const withoutFindings = hasLoss ? "Packet loss and no other problems" : "No problems";
    this.#verdict.replaceChildren(statusMark(verdict, HEADLINES[verdict]));
    this.#checked.replaceChildren(
      `${findings.length ? counted(findings.length, "problem") : withoutFindings} found${hasServices ? "" : " among the members"}. `,
      `${report.responded.toLocaleString()} of ${counted(report.asked + notAsked, "live member")} reported to ${report.node} at `,
      make("time", {}, timestamp(readTime(report.time))), ".",
      notAsked ? ` There was no time to ask ${counted(notAsked, "member")}.` : "",
    );
    // A finding lists external nodes among its members.
    const external = new Set(findings.flatMap((one) => one.members).filter(this.#findExternal));
    redraw(this.#body, [{ ...report, time: 0 }, [...external], hasServices, isPartial], () => [
      make(
        "div", { class: "tallies" },
        tally("Members", report.members, (status) => link("members", "", { q: `status=${status}` }), { isPartial }),
        tally("Services", report.services, (health) => link("services", "", { health }), { isPartial, isKnown: hasServices }),
      ),
      findings.length ? [make("h3", {}, "Problems"), make("ul", { class: "findings" }, findings.map((one) => finding(one, external)))] : null,
      notes.length ? [make("h3", {}, "Notes"), make("ul", { class: "notes" }, notes.map((note) => make("li", {}, note)))] : null,
      names("Did not respond", report.unresponsive, memberLink),
      names("Cannot report", report.outdated, memberLink),
      make("p", {}, make("a", { href: link("timeline", "", { range: "24h" }) }, "See what happened in the last 24 hours")),
    ]);
  }
}

const memberLink = (member) => link("overview", "", { member });

/** A partial view may lack whole members with their services, so a count of zero proves nothing there. */
function tally(title, counts, href, { isPartial, isKnown = true }) {
  const cell = ([status, count]) => {
    const isCounted = isKnown && (count > 0 || !isPartial);
    const number = isCounted ? make("strong", {}, count.toLocaleString()) : make("strong", { title: "Unknown" }, "?");
    return make("a", { href: href(status), class: !(isCounted && count) && "is-zero" }, number, " ", statusMark(status));
  };
  return make(
    "div", {}, make("h3", {}, title, isKnown && isPartial ? make("span", { class: "soft" }, " that this node knows of") : null),
    make("div", { class: "tally" }, Object.entries(counts).map(cell)),
  );
}

function finding({ kind, severity, summary, advice, members, services }, external) {
  const quotesUsers = services.length > 0 || KINDS_WITH_OTHER_NAMES.includes(kind);
  const text = KINDS_WITH_TIMES.includes(kind) ? localizeTimes(summary) : summary;
  const title = quotesUsers ? summaryProse(text) : prose(text, members);
  return make(
    "li", { class: "finding", "data-kind": kind, "data-status": severity },
    make("div", { class: "heading" }, make("strong", {}, title), badge(severity)),
    make("p", {}, prose(advice)),
    make(
      "div", { class: "concerned" },
      names("Services", services, (name) => link("services", name)),
      names("Members", members.filter((name) => !external.has(name)), memberLink),
      names("External nodes", members.filter((name) => external.has(name)), memberLink),
    ),
  );
}

function names(title, all, href) {
  if (!all.length) return null;
  return make(
    "p", { class: "chips" }, make("span", { class: "soft" }, title),
    all.slice(0, NAMES_MAX).map((name) => make("a", { class: "chip", href: href(name) }, name)),
    all.length > NAMES_MAX ? `and ${(all.length - NAMES_MAX).toLocaleString()} more` : null,
  );
}
