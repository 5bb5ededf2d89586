// DOM helpers. Strings are always inserted as text nodes, because names and tags are untrusted.

/** Create an element with attributes, listeners (such as `onclick`) and children, which are elements or text. */
export function make(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

/** Create an SVG element. */
export function draw(name, attributes = {}, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", name), attributes, children);
}

function fill(element, attributes, children) {
  for (const [key, value] of Object.entries(attributes)) {
    if (value === undefined || value === null || value === false) continue;
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined));
  return element;
}

const drawn = new WeakMap();

/**
 * Replace an element's children only if their data has changed, so that a refresh keeps the selection and focus.
 * Disclosures with a `data-key` stay open.
 */
export function redraw(element, data, build) {
  const key = JSON.stringify(data);
  if (drawn.get(element) === key) return;
  drawn.set(element, key);
  const focused = element.contains(document.activeElement) ? document.activeElement : null;
  const identity = ["data-key", "href"].find((name) => focused?.hasAttribute(name));
  const successor = (old, name) => element.querySelector(`[${name}="${CSS.escape(old.getAttribute(name))}"]`);
  const opened = element.querySelectorAll("[open] > summary[data-key]");
  element.replaceChildren(...build().flat().filter(Boolean));
  for (const summary of opened) successor(summary, "data-key")?.parentElement.setAttribute("open", "");
  if (identity) successor(focused, identity)?.focus({ preventScroll: true });
}

/** Show a status with its color and shape. */
export function statusMark(status, text = status) {
  return make("span", { class: `status ${status}` }, text);
}

/** Show a status on a tinted background. */
export function badge(status, text = status) {
  return make("span", { class: `status badge ${status}` }, text);
}

/** Stand in for a view that has no data, and give the reason, which is text or a list of children. */
export function unknownNotice(title, reason) {
  return make("div", { class: "empty" }, statusMark("unknown", title), reason ? make("p", {}, reason) : null);
}

/** Show tags or other short texts side by side. */
export function chips(texts) {
  return make("div", { class: "chips" }, texts.map((text) => make("span", { class: "chip", title: text }, text)));
}

/** Create a table that is sized to its content. */
export function table(headings, rows) {
  return make(
    "table", { class: "plain" },
    make("thead", {}, make("tr", {}, headings.map((heading) => make("th", { scope: "col" }, heading)))),
    make("tbody", {}, rows),
  );
}

/** Return a number with its noun: 1 service, 2 services. */
export function counted(count, noun) {
  return `${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;
}

/** Compare names so that n2 comes before n10. */
export const byName = new Intl.Collator(undefined, { numeric: true }).compare;

/** Return a list of terms and their values. */
export function terms(pairs) {
  return pairs
    .filter(([, value]) => value !== null && value !== undefined && value !== "")
    .map(([term, value]) => make("div", {}, make("dt", {}, term), make("dd", {}, value)));
}

/** Format a round-trip time in milliseconds. */
export function roundTrip(seconds) {
  if (seconds === null || seconds === undefined) return "-";
  return seconds < 0.01 ? `${(seconds * 1000).toFixed(2)} ms` : `${(seconds * 1000).toFixed(0)} ms`;
}
