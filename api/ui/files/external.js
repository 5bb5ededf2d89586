// External nodes: machines without an agent, which are in the catalog but are not members.
//
// Each datacenter has its own names, so the dashboard identifies an external node as `shoal status` does when a name
// is shared: "db1 (dc2)". The API's ID is no good for a bookmark, because it can change when a namesake is registered.

import { datacenterOf } from "./datacenter.js";

/** Stands in for a member's status, so that `status=external` finds them. */
export const EXTERNAL = "external";

const label = (name, datacenter) => `${name} (${datacenter.toLowerCase()})`;
/** The catalog ignores the case of A to Z only. */
const fold = (name) => name.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Return the `name` and `datacenter` in the ID of an external node, or null if it is not such an ID. */
export function parseExternalId(id) {
  return id.match(/^(?<name>.+) \((?<datacenter>[^()]+)\)$/s)?.groups ?? null;
}

export class ExternalNodes {
  /** Each has the fields of a member that apply to it, with its metadata as `tags`. `catalogId` is its ID in the API. */
  all;
  #byId;
  #byCatalogId;
  #datacenters;

  /** `nodes` are from a response of /v1/cluster/nodes. */
  constructor(nodes = []) {
    this.all = nodes.filter((node) => node.external).map((node) => ({
      id: label(node.node, node.datacenter),
      catalogId: node.node_id,
      name: node.node,
      status: EXTERNAL,
      datacenter: node.datacenter,
      address: node.address,
      taggedAddresses: node.tagged_addresses,
      tags: node.meta,
    }));
    this.#byId = new Map(this.all.map((node) => [fold(node.id), node]));
    this.#byCatalogId = new Map(this.all.map((node) => [node.catalogId, node]));
    this.#datacenters = new Set(this.all.map(datacenterOf));
  }

  /** Find a node by either of its IDs. */
  get(id) {
    return this.#byId.get(fold(id)) ?? this.#byCatalogId.get(id);
  }

  inDatacenter(name, datacenter) {
    return this.get(label(name, datacenter));
  }

  /** Find a node by its name alone, preferring that of a datacenter. */
  named(name, preferred) {
    return [preferred, ...this.#datacenters].map((datacenter) => this.inDatacenter(name, datacenter)).find(Boolean);
  }
}
