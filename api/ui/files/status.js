// The cluster's verdict and findings. A request makes the node query every member, so a hidden page does not poll.

import { read } from "./api.js";

/** As long as the node caches the members' reports. */
const POLL_MS = 5000;
/** The delay after a change in the cluster, which also limits the request rate during a burst of changes. */
const SOON_MS = 1000;
/** A page that was hidden for longer than this does not show its last report while it waits for the next. */
const REPORT_AGE_MAX_MS = 15000;

/** Return a report's verdict, or `unknown`. Status calls a cluster healthy even if the token may not read its services. */
export function verdictOf(report, catalog) {
  if (!report) return "unknown";
  return report.verdict === "healthy" && !catalog.isKnown ? "unknown" : report.verdict;
}

export class Status extends EventTarget {
  /** The latest response. It is null after an error, so that a stale verdict is never shown. */
  report = null;
  error = null;
  /** Whether the node was last known to require the operator key. */
  hasOperatorKey = false;
  #receivedAt = 0;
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
    if (this.report && Date.now() - this.#receivedAt > REPORT_AGE_MAX_MS) this.discard();
    [this.report, this.error] = await read("/v1/cluster/status").then((report) => [report, null], (error) => [null, error]);
    if (this.report) this.hasOperatorKey = this.report.security.operator_key;
    this.#receivedAt = Date.now();
    this.#isPolling = false;
    if (this.#isSoon || !this.error?.needsToken) this.#schedule();
    this.dispatchEvent(new Event("change"));
  }

  /** Drop a report that may no longer be true. */
  discard(error = null) {
    this.report = null;
    this.error = error;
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
