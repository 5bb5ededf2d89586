// The latency map. With network coordinates, it projects all members onto a plane, over a grid with a scale bar.
// Without them, it places members on labeled rings by their measured round-trip time from this node.

import { datacenterOf } from "./datacenter.js";
import { draw, make, roundTrip } from "./dom.js";
import { param, setParams } from "./location.js";
import { duration, roundDown } from "./scales.js";

const EDGE_PX = 48;
const SIZE_MIN_PX = 280;
/** The grid's spacing is the largest round duration that fits in this length. */
const GRID_MAX_PX = 140;
/** The smallest extent that the map zooms in to. */
const EXTENT_MIN_S = 1e-5;
const COLORS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#8a7a00", "#7a7a7a"];
/** Beyond this many, points hide each other. */
const POINTS_MAX = 1000;
const LABELS_MAX = 60;
const CHARACTER_PX = 7;
const LINE_PX = 14;

export class DistancesView {
  #cluster;
  #choose;
  #tag = make("select", { id: "color-by", onchange: (event) => setParams({ color: event.target.value }) });
  #legend = make("ul", { class: "chart-legend", "aria-label": "Legend" });
  #note = make("p", { class: "chart-note" });
  #frame = make("div", { class: "chart-frame latency-map" });

  constructor(place, cluster, choose) {
    this.#cluster = cluster;
    this.#choose = choose;
    place.append(make("div", { class: "tools" }, make("label", { for: "color-by" }, "Color by"), this.#tag, this.#legend), this.#note, this.#frame);
    new ResizeObserver(() => place.hidden || this.render()).observe(this.#frame);
  }

  render() {
    const members = [...this.#cluster.members.values()].filter((one) => one.status !== "left").slice(0, POINTS_MAX);
    const keys = [...new Set(["dc", ...members.flatMap((member) => Object.keys(member.tags))])];
    if (keys.join() !== [...this.#tag.options].map((option) => option.value).join()) {
      this.#tag.replaceChildren(...keys.map((key) => make("option", { value: key }, key)));
    }
    const tag = this.#tag.value = keys.includes(param("color")) ? param("color") : "dc";
    const value = (member) => (tag === "dc" ? datacenterOf(member) : member.tags[tag]) ?? "";
    const values = [...new Set(members.map(value))].sort();
    const color = (text) => COLORS[Math.min(values.indexOf(text), COLORS.length - 1)];
    const entry = (label, attributes) => make("li", {}, draw(
      "svg", { class: "symbol", width: 16, height: 16, "aria-hidden": "true" }, draw("circle", { cx: 8, cy: 8, r: 6, ...attributes }),
    ), label);
    this.#legend.replaceChildren(
      ...values.slice(0, COLORS.length).map((text, index) => entry(
        values.length > COLORS.length && index === COLORS.length - 1 ? "others" : text || "none", { fill: color(text) },
      )),
      entry("This node", { class: "point is-local", fill: "none" }), entry("Suspect or failed", { class: "point is-down", fill: "none" }),
      ...(members.some((member) => this.#isUnknown(member)) ? [entry("Unknown", { class: "point is-unknown" })] : []),
    );

    const isMap = members.some((one) => one.coordinate);
    this.#note.textContent = isMap
      ? "Distances estimate round-trip times from network coordinates. They omit each member's fixed delay, such as its access link."
      : "Distance from the center is the round-trip time from this node. No member has published network coordinates.";
    const width = Math.max(SIZE_MIN_PX, this.#frame.clientWidth);
    const height = Math.max(SIZE_MIN_PX, this.#frame.clientHeight);
    const { points, scale } = (isMap ? plane : rings)(members, width, height);
    const labels = placeLabels(members, points, width);
    const focused = this.#frame.contains(document.activeElement) && document.activeElement.dataset.key;
    this.#frame.replaceChildren(draw(
      "svg", { viewBox: `0 0 ${width} ${height}`, role: "group", "aria-label": "Latency map" },
      scale, members.map((member, index) => this.#point(member, points[index], color(value(member)), labels[index])),
    ));
    if (focused) this.#frame.querySelector(`[data-key="${CSS.escape(focused)}"]`)?.focus();
  }

  #isUnknown(member) {
    return this.#cluster.isStale || this.#cluster.isUnconfirmed(member);
  }

  #point(member, [cx, cy], fill, label) {
    const open = () => this.#choose(member.id);
    const measured = member.rtt_s === null ? "" : `, ${roundTrip(member.rtt_s)}`;
    let [style, text] = [member.status === "alive" ? "" : "is-down", `${member.name}, ${member.status}${measured}`];
    if (this.#isUnknown(member)) [style, text] = ["is-unknown", `${member.name}, unknown`];
    else if (member.is_local) [style, text] = ["is-local", `${member.name}, this node`];
    return draw(
      "g", { tabindex: "0", role: "button", "aria-label": text, "data-key": member.id, onclick: open, onkeydown: (event) => event.key === "Enter" && open() },
      draw("circle", { cx, cy, r: 7, fill, class: `point ${style}` }, draw("title", {}, text)),
      label ? draw("text", label, member.name) : null,
    );
  }
}

/** Return the position of each member's label, or nothing where it would cover another label or leave the map. */
function placeLabels(members, points, width) {
  if (members.length > LABELS_MAX) return [];
  const taken = points.map(([x, y]) => ({ x: x - 6, y: y + 4, length: 12 }));
  return members.map((member, index) => {
    const [x, y] = points[index];
    const length = member.name.length * CHARACTER_PX;
    const box = [[x + 12, y + 4], [x - 12 - length, y + 4], [x - length / 2, y - 12], [x - length / 2, y + 21]]
      .map(([left, baseline]) => ({ x: left, y: baseline, length }))
      .find((one) => one.x > 0 && one.x + length < width
        && !taken.some((other) => Math.abs(one.y - other.y) < LINE_PX && one.x < other.x + other.length && other.x < one.x + length));
    if (!box) return null;
    taken.push(box);
    return box.x + length < x ? { x: box.x + length, y: box.y, "text-anchor": "end" } : { x: box.x, y: box.y };
  });
}

/** Lay out members around this node, with rings at round times. A member without a measurement goes on the edge. */
function rings(members, width, height) {
  const [cx, cy] = [width / 2, height / 2];
  const longest = Math.max(...members.map((one) => one.rtt_s ?? 0), 1e-4);
  const step = roundDown(longest / 2);
  const count = Math.ceil(longest / step);
  const pxPerSecond = (Math.min(cx, cy) - EDGE_PX / 2) / (count * step);
  const others = members.filter((one) => !one.is_local);
  const points = members.map((member) => {
    if (member.is_local) return [cx, cy];
    const angle = (2 * Math.PI * (others.indexOf(member) + 0.5)) / others.length; // the labels are straight up
    const radius = (member.rtt_s ?? count * step) * pxPerSecond;
    return [cx + radius * Math.sin(angle), cy - radius * Math.cos(angle)];
  });
  const scale = Array.from({ length: count }, (_, index) => (index + 1) * step).flatMap((seconds) => [
    draw("circle", { class: "grid", cx, cy, r: seconds * pxPerSecond }),
    draw("text", { class: "tick", x: cx, y: cy - seconds * pxPerSecond + 4 }, duration(seconds)),
  ]);
  return { points, scale };
}

/** Lay out members by their coordinates, at the same scale on both axes. One grid square is as long as the scale bar. */
function plane(members, width, height) {
  const flat = project(members).map((point) => (width >= height ? point : point.toReversed()));
  const [across, down] = [0, 1].map((axis) => {
    const values = flat.map((point) => point[axis]);
    const [low, high] = [Math.min(...values), Math.max(...values)];
    return { middle: (low + high) / 2, extent: Math.max(high - low, EXTENT_MIN_S) };
  });
  const pxPerSecond = Math.min((width - 2 * EDGE_PX) / across.extent, (height - 3 * EDGE_PX) / down.extent);
  const points = flat.map(([x, y]) => [width / 2 + (x - across.middle) * pxPerSecond, (height - EDGE_PX / 2) / 2 + (y - down.middle) * pxPerSecond]);
  const step = roundDown(GRID_MAX_PX / pxPerSecond);
  const spacing = step * pxPerSecond;
  const [left, bottom] = [EDGE_PX / 2, height - EDGE_PX / 2];
  const scale = [];
  for (let x = left; x < width; x += spacing) scale.push(draw("line", { class: "grid", x1: x, x2: x, y2: height }));
  for (let y = bottom; y > 0; y -= spacing) scale.push(draw("line", { class: "grid", y1: y, y2: y, x2: width }));
  scale.push(
    draw("path", { class: "scale-bar", d: `M${left} ${bottom - 6}v6h${spacing}v-6` }),
    draw("text", { class: "tick", x: left + spacing / 2, y: bottom - 8 }, duration(step)),
  );
  return { points, scale };
}

/** Project coordinates onto their two principal axes. For Euclidean distances, this is classical multidimensional scaling. */
function project(members) {
  const origin = members.find((member) => member.coordinate).coordinate.vec.map(() => 0);
  const vectors = members.map((member) => member.coordinate?.vec ?? origin); // the origin if none was published
  const mean = vectors[0].map((_, axis) => vectors.reduce((sum, vector) => sum + vector[axis], 0) / vectors.length);
  const centered = vectors.map((vector) => vector.map((value, axis) => value - mean[axis]));
  const first = widest(centered);
  const rest = widest(centered.map((vector) => subtract(vector, first, dot(vector, first))));
  // If all members lie on one line, only rounding errors remain, and they may point along that line again.
  const second = subtract(rest, first, dot(rest, first));
  return centered.map((vector) => [dot(vector, first), dot(vector, second)]);
}

/** Return the direction of greatest variance. Power iteration starts from a fixed vector, so the result is stable. */
function widest(vectors) {
  let direction = vectors[0].map((_, axis) => 1 / (axis + 1));
  for (let turn = 0; turn < 60; turn += 1) {
    const next = direction.map(() => 0);
    for (const vector of vectors) {
      const share = dot(vector, direction);
      vector.forEach((value, axis) => { next[axis] += share * value; });
    }
    const length = Math.hypot(...next) || 1;
    direction = next.map((value) => value / length);
  }
  return direction;
}

const dot = (one, other) => one.reduce((sum, value, axis) => sum + value * other[axis], 0);
const subtract = (vector, direction, share) => vector.map((value, axis) => value - share * direction[axis]);
