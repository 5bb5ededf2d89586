// Where members stand. With coordinates: all of them, in two dimensions. Without: their measured round trips from here.

import { draw, make, roundTrip } from "./dom.js";

const SIZE = 640;
const EDGE = 60;
const COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#8a7a00", "#7a7a7a"];
/** More points hide each other. */
const POINTS_MAX = 1000;

export class DistancesView {
  #place;
  #cluster;
  #choose;
  #tag = "dc";

  constructor(place, cluster, choose) {
    this.#place = place;
    this.#cluster = cluster;
    this.#choose = choose;
  }

  render() {
    const members = [...this.#cluster.members.values()].filter((one) => one.status !== "left").slice(0, POINTS_MAX);
    const isMap = members.some((one) => one.coordinate);
    const points = isMap ? project(members) : circle(members);
    const values = [...new Set(points.map(([member]) => this.#value(member)))].sort();
    const colour = (member) => COLOURS[values.indexOf(this.#value(member)) % COLOURS.length];
    const keys = [...new Set(["dc", ...members.flatMap((member) => Object.keys(member.tags))])];
    this.#place.replaceChildren(
      make(
        "div", { class: "tools" }, make("label", { for: "colour" }, "Color by"),
        make("select", { id: "colour", onchange: (event) => { this.#tag = event.target.value; this.render(); } },
          keys.map((key) => make("option", { selected: key === this.#tag }, key))),
        make("ul", { class: "legend" }, values.slice(0, COLOURS.length).map((value, place) => make(
          "li", {}, draw("svg", { width: 12, height: 12, "aria-hidden": "true" }, draw("circle", { cx: 6, cy: 6, r: 5, fill: COLOURS[place] })), ` ${value || "none"}`,
        ))),
        make("span", { class: "hint" }, isMap
          ? "Estimated from network coordinates. The closer two members are, the lower the latency between them."
          : "Distance from the center shows the round-trip time from this node. No member has published network coordinates."),
      ),
      make("div", { class: "scroll" }, draw(
        "svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, width: "100%", height: "100%", role: "group", "aria-label": "Latency map" },
        points.map(([member, x, y]) => draw(
          "g", {
            tabindex: "0", role: "button", "aria-label": `${member.name}, ${roundTrip(member.rtt_s)}`,
            onclick: () => this.#choose(member.id), onkeydown: (event) => event.key === "Enter" && this.#choose(member.id),
          },
          draw(
            "circle", { cx: x, cy: y, r: member.is_local ? 9 : 6, fill: colour(member), class: member.status === "alive" ? null : "is-away" },
            draw("title", {}, `${member.name}, ${member.status}: ${roundTrip(member.rtt_s)}`),
          ),
          points.length <= 60 ? draw("text", { x: x + 10, y: y + 4 }, member.name) : null,
        )),
      )),
    );
  }

  #value(member) {
    return (this.#tag === "dc" ? member.datacenter : member.tags[this.#tag]) ?? "";
  }
}

/** Place members around this node, further out the longer their round trip is. */
function circle(members) {
  const longest = Math.max(...members.map((one) => one.rtt_s ?? 0), 1e-4);
  const others = members.filter((one) => !one.is_local);
  const centre = SIZE / 2;
  return members.map((member) => {
    if (member.is_local) return [member, centre, centre];
    const angle = (2 * Math.PI * others.indexOf(member)) / others.length;
    const radius = 40 + (centre - EDGE - 40) * ((member.rtt_s ?? longest) / longest);
    return [member, centre + radius * Math.cos(angle), centre + radius * Math.sin(angle)];
  });
}

/** Project coordinates on their two widest directions: classical scaling, as the distances are those of a plane space. */
export function project(members) {
  const origin = members.find((member) => member.coordinate).coordinate.vec.map(() => 0);
  const vectors = members.map((member) => member.coordinate?.vec ?? origin); // who never published stands at the origin
  const mean = vectors[0].map((_, axis) => vectors.reduce((sum, vector) => sum + vector[axis], 0) / vectors.length);
  const centred = vectors.map((vector) => vector.map((value, axis) => value - mean[axis]));
  const first = widest(centred);
  const second = widest(centred.map((vector) => subtract(vector, first, dot(vector, first))));
  const flat = centred.map((vector) => [dot(vector, first), dot(vector, second)]);
  const reach = Math.max(...flat.flat().map(Math.abs), 1e-6);
  const scale = (SIZE / 2 - EDGE) / reach;
  return members.map((member, place) => [member, SIZE / 2 + flat[place][0] * scale, SIZE / 2 + flat[place][1] * scale]);
}

/** Return the direction in which vectors differ most (power iteration, from the same start each time, so it is stable). */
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
