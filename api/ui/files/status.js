// The cluster's verdict and findings. A request makes the node query every member, so a hidden page does not poll.

import { read } from "./api.js";

/** As long as the node caches the members' reports. */
const POLL_MS = 5000;
/** The delay after a change in the cluster, which also limits the request rate during a burst of changes. */
const SOON_MS = 1000;
/** A frozen node accepts the request and never responds. */
const TIMEOUT_MS = 10000;

export class Status extends EventTarget {
  /** The latest response. It is null after an error, so that a stale verdict is never shown. */
  report = null;
  error = null;
  #timer = 0;
  #isSoon = false;
  #isPolling = false;

  /** Poll now, and then at intervals. Dispatches `change` each time. */
  async poll() {
    if (this.#isPolling) return this.pollSoon();
    clearTimeout(this.#timer);
    this.#isSoon = false;
    if (document.hidden) return;
    this.#isPolling = true;
    [this.report, this.error] = await read("/v1/cluster/status", AbortSignal.timeout(TIMEOUT_MS))
      .then((report) => [report, null], (error) => [null, error]);
    this.#isPolling = false;
    if (this.#isSoon || !this.error?.needsToken) this.#schedule();
    this.dispatchEvent(new Event("change"));
  }

  /** Bring the next poll forward. */
  pollSoon() {
    if (this.#isSoon) return;
    this.#isSoon = true;
    if (!this.#isPolling) this.#schedule();
  }

  #schedule() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.poll(), this.#isSoon ? SOON_MS : POLL_MS);
  }
}
