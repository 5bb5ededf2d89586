// Tabs take turns with the event stream.
//
// Over HTTP/1.1, a browser opens at most six connections to a host for all of its tabs together. If six tabs each kept a
// stream open, no other request would get through. A tab therefore announces that it has opened its stream, and any
// other tab then closes its own, pauses, and resumes from the last event that it saw. A single tab is never interrupted.
//
// The announcement is empty: each tab reads the events itself, with its own token. Web Locks would do the same job, but
// a page that is served over plain HTTP from another host does not have them.

/** The least time for which a tab keeps its stream, so that the events that it has missed can arrive. */
const TURN_MS = 250;
const PAUSE_MS = 1000;
/** A hidden tab needs events only for its title. */
const HIDDEN_PAUSE_MS = 5000;

const tabs = new BroadcastChannel("event-stream");

/** The time from one request for the stream until this tab closes it. */
export class Turn {
  #ending = new AbortController();
  signal = this.#ending.signal;

  constructor() {
    // A page that the browser has suspended cannot react to announcements.
    addEventListener("pagehide", () => this.end(), { signal: this.signal });
    document.addEventListener("freeze", () => this.end(), { signal: this.signal });
  }

  /** Announce that the stream is open, and end the turn when another tab does the same. */
  begin() {
    const earliestEnd = performance.now() + TURN_MS;
    const giveWay = () => {
      // The timers of a hidden tab are late, so use one only if necessary.
      if (performance.now() >= earliestEnd) this.end();
      else setTimeout(() => this.end(), earliestEnd - performance.now());
    };
    tabs.addEventListener("message", giveWay, { signal: this.signal });
    tabs.postMessage(null);
  }

  end() {
    this.#ending.abort();
  }
}

/** Wait until this tab may open its stream again, which is at once if it is brought to the front. */
export function nextTurn() {
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(document.hidden ? HIDDEN_PAUSE_MS : PAUSE_MS);
    signal.addEventListener("abort", resolve);
    document.addEventListener("visibilitychange", resolve, { signal });
  });
}
