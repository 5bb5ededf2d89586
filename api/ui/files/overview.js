// The Overview tab: the verdict, counts and findings of `shoal status`.

import { badge, counted, make, prose, redraw, statusMark } from "./dom.js";
import { link } from "./location.js";
import { localizeTimes, readTime, timestamp } from "./time.js";

/** Names listed per finding. */
const NAMES_MAX = 12;

export class OverviewView {
  #status;
  #logIn;
  #verdict = make("h2");
  #checked = make("p", { class: "hint" });
  #banner = make("div", { class: "verdict" }, this.#verdict, this.#checked);
  #body = make("div");

  /** `logIn` prompts for a token. */
  constructor(place, status, logIn) {
    this.#status = status;
    this.#logIn = logIn;
    place.append(make("div", { class: "page" }, this.#banner, this.#body));
  }

  render() {
    const { report, error } = this.#status;
    this.#banner.dataset.verdict = report?.verdict ?? "unknown";
    if (!report) {
      this.#verdict.replaceChildren(statusMark("unknown", error ? "The cluster's status is unknown" : "Checking the cluster…"));
      this.#checked.textContent = error?.needsToken ? error.signInReason : error?.message ?? "Waiting for the members to report.";
      redraw(this.#body, !!error?.needsToken, () => [error?.needsToken && make(
        "p", {}, make("button", { class: "offer", onclick: () => this.#logIn(error.signInReason) }, "Sign in with another token"),
      )]);
      return;
    }
    const { verdict, findings, notes } = report;
    this.#verdict.replaceChildren(statusMark(verdict, `The cluster is ${verdict === "critical" ? "in a critical state" : verdict}`));
    this.#checked.replaceChildren(
      `${findings.length ? counted(findings.length, "problem") : "No problems"} found. `,
      `${report.responded.toLocaleString()} of ${counted(report.asked, "live member")} reported to ${report.node} at `,
      make("time", {}, timestamp(readTime(report.time))), ".",
    );
    redraw(this.#body, { ...report, time: 0 }, () => [
      make(
        "div", { class: "tallies" },
        tally("Members", report.members, (status) => link("members", "", { q: `status=${status}` })),
        tally("Services", report.services, (health) => link("services", "", { health })),
      ),
      findings.length ? [make("h3", {}, "Problems"), make("ul", { class: "findings" }, findings.map(finding))] : null,
      notes.length ? [make("h3", {}, "Notes"), make("ul", { class: "notes" }, notes.map((note) => make("li", {}, sentence(note))))] : null,
      names("Did not respond", report.unresponsive, memberLink),
      names("Too old to report", report.outdated, memberLink),
      make("p", {}, make("a", { href: link("timeline", "", { range: "24h" }) }, "See what happened in the last 24 hours")),
    ]);
  }
}

const memberLink = (member) => link("overview", "", { member });
const sentence = (text) => prose(localizeTimes(text));

function tally(title, counts, href) {
  return make("div", {}, make("h3", {}, title), make("div", { class: "tally" }, Object.entries(counts).map(([status, count]) => make(
    "a", { href: href(status), class: !count && "is-zero" }, make("strong", {}, count.toLocaleString()), " ", statusMark(status),
  ))));
}

function finding({ kind, severity, summary, advice, members, services }) {
  return make(
    "li", { class: "finding", "data-kind": kind, "data-status": severity },
    make("div", { class: "heading" }, make("strong", {}, sentence(summary)), badge(severity)),
    make("p", {}, sentence(advice)),
    make("div", { class: "concerned" }, names("Services", services, (name) => link("services", name)), names("Members", members, memberLink)),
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
