// The services of the cluster, and the instances of one with their checks.

import { read } from "./api.js";
import { make, statusMark } from "./dom.js";

export class ServicesView {
  #place;
  #name = "";

  constructor(place) {
    this.#place = place;
  }

  async render() {
    const { services } = await read("/v1/cluster/services");
    const rows = services.map((service) => make(
      "tr", {},
      make("th", { scope: "row" }, make("button", { onclick: () => this.#open(service.name) }, service.name)),
      make("td", {}, ["passing", "warning", "critical"].filter((status) => service[status]).map(
        (status) => make("span", {}, statusMark(status), ` ${service[status]}  `),
      )),
      make("td", {}, (service.tags ?? []).join(", ")),
    ));
    const list = rows.length
      ? table(["Service", "Instances", "Tags"], rows)
      : make("p", { class: "hint" }, "No services are registered. Define one in the agent's configuration, or use PUT /v1/agent/service/register on the Consul listener.");
    this.#place.replaceChildren(make("div", { class: "scroll" }, list, make("div", { id: "instances" })));
    if (this.#name) await this.#open(this.#name);
  }

  async #open(name) {
    this.#name = name;
    const { instances } = await read(`/v1/cluster/services/${encodeURIComponent(name)}`);
    const rows = instances.map((one) => make(
      "tr", {}, make("th", { scope: "row" }, one.node), make("td", {}, one.id), make("td", {}, address(one)),
      make("td", {}, statusMark(one.status)),
      make("td", {}, (one.checks ?? []).map((check) => make("div", {}, statusMark(check.status), ` ${check.name}: `, check.output || "no output"))),
    ));
    this.#place.querySelector("#instances").replaceChildren(
      make("h3", { class: "tools" }, name), table(["Node", "ID", "Address", "Status", "Checks"], rows),
    );
  }
}

function address(instance) {
  if (!instance.port) return instance.address;
  const isBareIPv6 = instance.address.includes(":") && !instance.address.startsWith("[");
  return `${isBareIPv6 ? `[${instance.address}]` : instance.address}:${instance.port}`;
}

/** Make a table that is as large as its rows. */
export function table(headings, rows) {
  return make(
    "table", { class: "plain" },
    make("thead", {}, make("tr", {}, headings.map((heading) => make("th", { scope: "col" }, heading)))),
    make("tbody", {}, rows),
  );
}
