// Health checks, as the Services tab and the member panel show them.

import { byName, make, statusMark } from "./dom.js";

/** From the most to the least urgent. */
export const HEALTH = ["critical", "warning", "maintenance", "passing"];

export const isMaintenance = (check) => check.kind === "maintenance";

/** Return an instance's status. The API reports an instance in maintenance as critical. */
export const healthOf = (instance) => (instance.maintenance ? "maintenance" : instance.status);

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

/** Return a card for each check other than maintenance, failing checks first. */
export function checkCards(checks) {
  const sorted = checks.filter((check) => !isMaintenance(check))
    .sort((one, other) => byHealth(one.status, other.status) || !one.service_id - !other.service_id || byName(one.name, other.name));
  return make("ul", { class: "checks" }, sorted.map((check) => make(
    "li", { class: "check", "data-status": check.status },
    make("div", { class: "heading" }, make("strong", {}, check.name), statusMark(check.status)),
    make("div", { class: "hint" }, [check.service_id ? `Service ${check.service_id}` : "Node check", check.kind.toUpperCase(), check.id].filter(Boolean).join(" · ")),
    check.notes ? make("div", {}, check.notes) : null,
    check.output ? make("pre", { tabindex: "0" }, check.output.trimEnd()) : make("pre", { class: "soft" }, "No output"),
  )));
}

/** Return an instance's address with its port. */
export function endpoint({ address, port }) {
  if (!port) return address;
  return `${address.includes(":") && !address.startsWith("[") ? `[${address}]` : address}:${port}`;
}
