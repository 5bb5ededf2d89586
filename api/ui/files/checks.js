// Health checks, as the Services tab and the member panel show them.

import { byName, counted, make, statusMark } from "./dom.js";
import { timestamp } from "./time.js";

/** The check that mirrors a member's status. The API gives it Consul's ID, name and output. */
const MEMBER_CHECK_ID = "serfHealth";
/** The evidence for a member that has not responded since this node started. */
const MISSING = "missing";
/** The bytes of a check's output that its node shares: OUTPUT_SIZE_MAX in protocol/catalog/bounds.py. */
const OUTPUT_SIZE_MAX = 512;
const CHARACTER_SIZE_MAX = 4;

/** From the most to the least urgent. */
export const HEALTH = ["critical", "warning", "maintenance", "passing"];

/** Describe a service's instances: 3 passing, 1 critical. */
export function describeCounts(counts) {
  return ["passing", "warning", "critical", "unreachable", "maintenance"].filter((status) => counts[status])
    .map((status) => `${counts[status].toLocaleString()} ${status === "maintenance" ? "in " : ""}${status}`).join(", ");
}

export const isMaintenance = (check) => check.kind === "maintenance";

/** Return an instance's status. The API reports an instance in maintenance as critical. */
export const healthOf = (instance) => (instance.maintenance ? "maintenance" : instance.status);

/** Like `healthOf`, given the result of `failureOf` for the instance's member. */
export const knownHealthOf = (instance, failure) => (failure?.isUnconfirmed ? "unknown" : healthOf(instance));

export function byHealth(one, other) {
  return HEALTH.indexOf(one) - HEALTH.indexOf(other);
}

/** Return a notice for each maintenance check, with its reason. */
export function maintenanceNotices(checks) {
  return checks.filter(isMaintenance).map((check) => make(
    "p", { class: "notice" },
    make("strong", { class: "status maintenance" }, `${check.service_id || "Node"} in maintenance`), " ", check.notes,
  ));
}

/** Describe when and why a member failed, or return null if it has not. `explanation` is its evidence, if fetched. */
export function failureOf(member, explanation, isUnconfirmed) {
  if (member?.status !== "failed") return null;
  if (isUnconfirmed) return { when: `${member.name} is unreachable from this node.`, why: "It may be running.", isUnconfirmed };
  const verdict = explanation?.entries?.findLast((entry) => entry.status === "failed");
  const why = verdict ? `It ${verdict.text}.` : "";
  // A member that was already gone when this node started has no known time of failure.
  // Only the verdict identifies that case, so without one the time is an upper bound.
  let relation = "by";
  if (verdict) relation = verdict.change === MISSING ? "before" : "at";
  return { when: `${member.name} failed ${relation} ${timestamp(member.since)}.`, why };
}

/**
 * Return a card for each check other than maintenance. Passing checks come last, in a disclosure.
 * `key` identifies their owner across redraws, and `failure` is the result of `failureOf` for their member.
 */
export function checkCards(checks, key, failure) {
  const sorted = checks.filter((check) => !isMaintenance(check))
    .sort((one, other) => byHealth(one.status, other.status) || !one.service_id - !other.service_id || byName(one.name, other.name));
  const failing = sorted.filter((check) => check.status !== "passing")
    .map((check) => (failure?.isUnconfirmed ? { ...check, status: "unknown" } : check));
  // A failed member's checks keep their last results.
  const passing = sorted.slice(failing.length).map((check) => (failure ? { ...check, status: "unknown" } : check));
  const title = failure ? `${counted(passing.length, "check")} with no current result` : counted(passing.length, "passing check");
  return make("div", { class: "checks" }, failing.length ? cards(failing, key, failure) : null, passing.length ? make(
    "details", {}, make("summary", { "data-key": key }, title), cards(passing, key),
  ) : null);
}

function cards(checks, key, failure) {
  return make("ul", { class: "checks" }, checks.map((check) => make(
    "li", { class: "check", "data-status": check.status },
    check.id === MEMBER_CHECK_ID ? memberCheck(check, failure) : ordinaryCheck(check, `${key}/${check.id}`),
  )));
}

const heading = (name, status) => make("div", { class: "heading" }, make("strong", {}, name), statusMark(status));

function memberCheck(check, failure) {
  if (!failure) return [heading("Member status", check.status), make("div", {}, check.output)];
  return [heading("Member status", check.status), make("div", { class: "when" }, failure.when), make("div", { class: "hint why" }, failure.why)];
}

function ordinaryCheck(check, key) {
  return [
    heading(check.name, check.status),
    make("div", { class: "hint" }, [check.service_id ? `Service ${check.service_id}` : "Node check", check.kind.toUpperCase(), check.id].filter(Boolean).join(" · ")),
    check.notes ? make("div", {}, check.notes) : null,
    check.output ? make("pre", { tabindex: "0", "data-key": key }, check.output.trimEnd()) : make("pre", { class: "soft" }, "No output"),
    mayBeTruncated(check.output) ? make("div", { class: "hint truncated" }, `The output may be cut off: nodes share only its first ${OUTPUT_SIZE_MAX} bytes.`) : null,
  ];
}

/** A node truncates between characters, and sends no mark. Longer output is this node's own, which says if it was cut. */
function mayBeTruncated(output) {
  const room = OUTPUT_SIZE_MAX - new TextEncoder().encode(output).length;
  return room >= 0 && room < CHARACTER_SIZE_MAX;
}

/** Return an instance's address with its port. */
export function endpoint({ address, port }) {
  if (!port) return address;
  return `${address.includes(":") && !address.startsWith("[") ? `[${address}]` : address}:${port}`;
}
