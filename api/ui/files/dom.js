// DOM helpers. Strings are always inserted as text nodes, because names and tags are untrusted.

/** The attributes whose values are shown to the user. */
const LABELS = ["title", "aria-label"];

/**
 * Spell out the bidirectional controls in a text, as the command line does. U+202E in a name would otherwise reverse
 * the rest of the line. `make`, `draw` and `redraw` do this to all their text. Anything but a string is returned as it is.
 */
export function escapeBidi(text) {
  if (typeof text !== "string") return text;
  return text.replace(/\p{Bidi_Control}/gu, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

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
    else if (LABELS.includes(key)) element.setAttribute(key, escapeBidi(value));
    else element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined).map(escapeBidi));
  return element;
}

const drawn = new WeakMap();

/**
 * Replace an element's children only if their data has changed, so that a refresh keeps the selection and focus.
 * Disclosures with a `data-key` stay open, and a `pre` with one keeps its scroll position and selection.
 */
export function redraw(element, data, build) {
  const key = JSON.stringify(data);
  if (drawn.get(element) === key) return;
  drawn.set(element, key);
  const focused = element.contains(document.activeElement) ? document.activeElement : null;
  const identity = ["data-key", "href"].find((name) => focused?.hasAttribute(name));
  const successor = (old, name) => element.querySelector(`[${name}="${CSS.escape(old.getAttribute(name))}"]`);
  const opened = element.querySelectorAll("[open] > summary[data-key]");
  const outputs = [...element.querySelectorAll("pre[data-key]")].map((old) => ({ old, top: old.scrollTop, selected: selectionIn(old) }));
  const restoreSelection = saveSelection(element);
  element.replaceChildren(...build().flat().filter(Boolean).map(escapeBidi));
  for (const summary of opened) successor(summary, "data-key")?.parentElement.setAttribute("open", "");
  if (identity) successor(focused, identity)?.focus({ preventScroll: true });
  restoreSelection();
  for (const { old, top, selected } of outputs) {
    const output = (top || selected) && successor(old, "data-key");
    if (!output) continue;
    output.scrollTop = top;
    if (selected) reselect(output, selected);
  }
}

/** Return a function that selects the same text again after an element's children were replaced, if it has kept its place. */
export function saveSelection(element) {
  const old = getSelection().rangeCount ? getSelection().getRangeAt(0) : null;
  if (!old || old.collapsed || !element.contains(old.commonAncestorContainer)) return () => undefined;
  const pathTo = (node) => (node === element ? [] : [...pathTo(node.parentNode), [...node.parentNode.childNodes].indexOf(node)]);
  const ends = [[pathTo(old.startContainer), old.startOffset], [pathTo(old.endContainer), old.endOffset]];
  const text = old.toString();
  return () => {
    const [start, end] = ends.map(([path, offset]) => [path.reduce((node, index) => node?.childNodes[index], element), offset]);
    const exists = ([node, offset]) => node && offset <= (node.data ?? node.childNodes).length;
    if (!exists(start) || !exists(end)) return;
    const range = new Range();
    range.setStart(...start);
    range.setEnd(...end);
    if (range.toString() === text) getSelection().setBaseAndExtent(...start, ...end);
  };
}

/** Return the `start` and the `text` of a selection that begins in an element with one text node, or null. */
function selectionIn({ firstChild: node }) {
  const range = getSelection().rangeCount ? getSelection().getRangeAt(0) : null;
  if (!range || range.collapsed || range.startContainer !== node) return null;
  const end = range.endContainer === node ? range.endOffset : node.length;
  return { start: range.startOffset, text: node.data.slice(range.startOffset, end) };
}

/** Select the occurrence of a text that is nearest to its old position, or that position itself if the text is gone. */
function reselect({ firstChild: node }, { start, text }) {
  const found = [node.data.lastIndexOf(text, start), node.data.indexOf(text, start)].filter((index) => index >= 0);
  const [nearest = start] = found.sort((one, other) => Math.abs(one - start) - Math.abs(other - start));
  getSelection().setBaseAndExtent(node, Math.min(nearest, node.length), node, Math.min(nearest + text.length, node.length));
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
