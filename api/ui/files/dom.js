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
  element.append(...children.flat().filter((child) => child !== null && child !== undefined).map(asNode));
  return element;
}

function asNode(child) {
  return child instanceof Node ? child : document.createTextNode(String(child));
}

const drawn = new WeakMap();

/** Replace an element's children only if their data has changed, so that a refresh keeps the selection and focus. */
export function redraw(element, data, build) {
  const key = JSON.stringify(data);
  if (drawn.get(element) === key) return;
  drawn.set(element, key);
  const href = element.contains(document.activeElement) && document.activeElement.getAttribute("href");
  element.replaceChildren(...build().flat().filter(Boolean));
  if (href) element.querySelector(`[href="${CSS.escape(href)}"]`)?.focus({ preventScroll: true });
}

/** Show a status with its color and shape. */
export function statusMark(status, text = status) {
  return make("span", { class: `status ${status}` }, text);
}

/** Show a status on a tinted background. */
export function badge(status, text = status) {
  return make("span", { class: `status badge ${status}` }, text);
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

/** Parse a timestamp from the API into Unix seconds. */
export function readTime(moment) {
  return Date.parse(moment) / 1000;
}

/** Return how long ago a time was, in one unit: 42 s, 3 min, 2 h, 5 d. */
export function ago(unixSeconds) {
  if (!unixSeconds) return "-";
  const seconds = Math.max(0, Date.now() / 1000 - unixSeconds);
  for (const [size, unit] of [[86400, "d"], [3600, "h"], [60, "min"]]) {
    if (seconds >= size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${Math.floor(seconds)} s`;
}

/** Format a round-trip time in milliseconds. */
export function roundTrip(seconds) {
  if (seconds === null || seconds === undefined) return "-";
  return seconds < 0.01 ? `${(seconds * 1000).toFixed(2)} ms` : `${(seconds * 1000).toFixed(0)} ms`;
}

/** Return the time of day. */
export function clock(unixSeconds) {
  return new Date(unixSeconds * 1000).toLocaleTimeString();
}
