// The health of nodes and services. It is polled, because a change to a check's output is not an event.

import { read } from "./api.js";
import { Cache } from "./cache.js";
import { ExternalNodes } from "./external.js";
import { readVerdicts } from "./verdicts.js";

const POLL_MS = 2000;
/** Wait this many times as long as a poll took, so that a large catalog does not keep the node busy. */
const BACKOFF_FACTOR = 10;
/** The spellings of a service's name whose instances are fetched. Each takes a request. */
const SPELLINGS_MAX = 8;
/** The cached responses: the service list, one service's instances and one node. */
const SLOTS = 3;

export class Catalog extends EventTarget {
  /** The nodes with failing checks or in maintenance, by ID. */
  unhealthy = new Map();
  external = new ExternalNodes();
  /** Why the latest poll failed, or null. */
  error = null;
  #cluster;
  #index = 0;
  #polls = 0;
  #latestRequest = null;
  #responses = new Cache(SLOTS);
  #timer = 0;

  constructor(cluster) {
    super();
    this.#cluster = cluster;
  }

  /** Whether the health of nodes and services is current. */
  get isKnown() {
    return this.#polls > 0 && !this.error && !this.#cluster.isStale;
  }

  /** Poll now, and then at intervals while the page is visible. Dispatches `poll` each time. */
  async poll() {
    clearTimeout(this.#timer);
    if (this.#cluster.isStale) return; // its recovery starts the next poll
    let pauseMs = POLL_MS;
    if (!document.hidden || !this.#polls) {
      const started = performance.now();
      const request = this.#latestRequest = read("/v1/cluster/nodes");
      const response = await request.catch((error) => ({ error }));
      if (request !== this.#latestRequest) return;
      if (!response.error) pauseMs = Math.max(POLL_MS, BACKOFF_FACTOR * (performance.now() - started));
      this.#store(response);
    }
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.poll(), pauseMs);
  }

  #store({ index = 0, nodes = [], error = null }) {
    const isChanged = index !== this.#index || error?.message !== this.error?.message;
    this.#index = index;
    this.error = error;
    this.unhealthy = new Map(nodes.filter((node) => node.status !== "passing").map((node) => [node.node_id, node]));
    this.external = new ExternalNodes(nodes);
    this.#polls += 1;
    // This is the most frequent request, so it is the first to notice a frozen node or a revoked token.
    const concernsEveryView = error && (!error.status || error.status === 401);
    if (concernsEveryView) this.#cluster.markStale(error);
    this.dispatchEvent(new CustomEvent("poll", { detail: { isChanged } }));
  }

  /** Return the `verdicts` on all services (see verdicts.js), the `datacenters`, and whether the view is `partial`. */
  services() {
    const { partial, missing } = this.#cluster.about;
    return this.#cached("services", [this.#index || this.#polls, partial, missing], async () => {
      const response = await read("/v1/cluster/services");
      return { verdicts: readVerdicts(response), datacenters: response.datacenters, partial: response.partial };
    });
  }

  /** Like `services`, for one service, and with its `instances` under every spelling of its name. */
  async service(name) {
    const { verdicts: all, ...rest } = await this.services();
    const verdicts = all.filter((verdict) => verdict.id === name.toLowerCase());
    const spellings = verdicts[0]?.spellings.slice(0, SPELLINGS_MAX) ?? [];
    const responses = await this.#cached("instances", [this.#polls, spellings], () => Promise.all(
      spellings.map((spelling) => read(`/v1/cluster/services/${encodeURIComponent(spelling)}`)),
    ));
    // A response also has the other spellings from each datacenter that lacks the requested one.
    const instances = responses.flatMap((response, index) => response.instances.filter((one) => one.service === spellings[index]));
    return { ...rest, verdicts, instances };
  }

  node(id) {
    return this.#cached("node", [this.#polls, id], () => read(`/v1/cluster/nodes/${encodeURIComponent(id)}`));
  }

  #cached(slot, version, load) {
    return this.#cluster.isStale ? Promise.reject(this.#cluster.error) : this.#responses.get(slot, version, load);
  }
}
