// The datacenter filter of the member and service lists. Datacenter names are case-insensitive, as in DNS.

import { byName, make, redraw } from "./dom.js";
import { param, setParams } from "./location.js";

/** Return the datacenter of a member, an instance or a service's row. */
export const datacenterOf = (item) => item.datacenter?.toLowerCase() ?? "";

const selected = () => param("dc").toLowerCase();

/** Return whether an item passes the filter in the URL. */
export const inSelectedDatacenter = (item) => !selected() || datacenterOf(item) === selected();

export class DatacenterFilter {
  /** Whether the list should show each item's datacenter. */
  hasSeveral = false;

  constructor(id) {
    this.element = make("select", {
      id, hidden: true, "aria-label": "Filter by datacenter",
      onchange: (event) => setParams({ dc: event.target.value }, { push: true }),
    });
  }

  /** Offer these datacenters. An unknown one in the URL is offered too, so that it can be seen and cleared. */
  render(datacenters) {
    const names = new Set(datacenters.filter(Boolean));
    this.hasSeveral = names.size > 1;
    if (selected()) names.add(selected());
    const sorted = [...names].sort(byName);
    redraw(this.element, sorted, () => [make("option", { value: "" }, "All datacenters"), sorted.map((name) => make("option", { value: name }, name))]);
    this.element.value = selected();
    this.element.hidden = names.size < 2;
  }
}
