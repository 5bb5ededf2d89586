// The health of nodes and services. It is polled, because a change to a check's output is not an event, and because
// browsers allow only six connections to a host, of which each open dashboard already holds one for its event stream.

import { read } from "./api.js";

const POLL_MS = 2000;
/** Wait this many times as long as a poll took, so that a large catalog does not keep the node busy. */
const BACKOFF_FACTOR = 10;

export class Catalog extends EventTarget {
  /** The nodes with failing checks or in maintenance, by ID. */
  unhealthy = new Map();
  #index = 0;
  #polls = 0;
  #responses = new Map();
  #timer = 0;

  /** Poll now, and then at intervals while the page is visible. Dispatches `poll` each time. */
  async poll() {
    const started = performance.now();
    const before = this.#index;
    if (!document.hidden || !this.#polls) {
      const { index = 0, nodes = [] } = await read("/v1/cluster/nodes").catch((error) => {
        // The views report errors. While the node is unreachable, keep the last known health.
        return error.needsToken ? {} : { nodes: [...this.unhealthy.values()] };
      });
      this.#index = index;
      this.unhealthy = new Map(nodes.filter((node) => node.status !== "passing").map((node) => [node.node_id, node]));
      this.#polls += 1;
      this.dispatchEvent(new CustomEvent("poll", { detail: { isChanged: index !== before } }));
    }
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.poll(), Math.max(POLL_MS, BACKOFF_FACTOR * (performance.now() - started)));
  }

  services() {
    return this.#read("services", "/v1/cluster/services", this.#index || this.#polls);
  }

  instances(name) {
    return this.#read("instances", `/v1/cluster/services/${encodeURIComponent(name)}`, this.#polls);
  }

  node(id) {
    return this.#read("node", `/v1/cluster/nodes/${encodeURIComponent(id)}`, this.#polls);
  }

  /** Fetch a path once per version, however often a view is redrawn. Failures are not cached. */
  #read(slot, path, version) {
    const key = `${version} ${path}`;
    if (this.#responses.get(slot)?.key !== key) {
      const response = read(path);
      response.catch(() => this.#responses.delete(slot));
      this.#responses.set(slot, { key, response });
    }
    return this.#responses.get(slot).response;
  }
}
