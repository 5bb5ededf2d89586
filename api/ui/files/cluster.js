// The dashboard's model of the cluster: the member list, kept up to date by the event stream.

import { follow, read } from "./api.js";
import { Cache } from "./cache.js";
import { readTime } from "./time.js";
import { nextTurn, Turn } from "./turns.js";

const RETRY_MS = 2000;
const LIST_PAUSE_MS = 1000;
/** Round-trip times, restart announcements and the in-sync count have no events, so poll. 10,000 members take 4 MB. */
const REFRESH_SMALL_MS = 2000;
const REFRESH_MS = 10000;
const REFRESH_LARGE_MS = 60000;
const SMALL = 100;
const LARGE = 500;
/** The maximum redraw rate, regardless of the event rate. */
const PAINTS_PER_SECOND = 4;
/** Events retained until a member list includes them. Starting a large cluster produces one per member. */
const EVENTS_MAX = 20000;
/** The latest user events, which the timeline shows although they are not in the journal. */
const USER_EVENTS_MAX = 200;
/** The event kinds to request, in order. Services and checks need `service:read`, and user events `event:read`. */
const KIND_CHOICES = ["member,service,check,user", "member,service,check", "member,user", "member"];
/** Members whose evidence is cached. A view must not request more than this at once. */
export const EXPLANATIONS_MAX = 20;

export class Cluster extends EventTarget {
  members = new Map();
  userEvents = [];
  /** The event kinds that the token may read. */
  kinds = KIND_CHOICES[0].split(",");
  about = {};
  /** Whether the event stream is open or waits for its turn. It is null until the first attempt has an outcome. */
  isStreaming = null;
  /** Why the member list is stale, or null while it is current. */
  error = null;
  /** When the list was last known to be current, in Unix seconds. */
  heardAt = 0;
  #events = [];
  #index = 0;
  #paint = 0;
  #shown = { notices: "", at: 0 };
  #listTimer = 0;
  #refreshTimer = 0;
  #turn = null;
  #explanations = new Cache(EXPLANATIONS_MAX);

  /** The short form of the cluster ID: its last six characters. */
  get shortId() {
    return this.about.cluster_id?.slice(-6).toLowerCase();
  }

  /** This node's datacenter, in lowercase. */
  get datacenter() {
    return this.members.get(this.about.local_id)?.datacenter?.toLowerCase() ?? "";
  }

  /** Whether the node has stopped responding or no longer accepts the token, so that anything may have changed. */
  get isStale() {
    return !!this.error;
  }

  /** Return whether a failed member may be running, because this node is cut off or has just lost most of its cluster. */
  isUnconfirmed(member) {
    return member.status === "failed" && member.id in (this.about.missing ?? {});
  }

  /**
   * Fetch the member list, then follow the event stream, reconnecting as needed. Dispatches `stream` as it opens, is
   * lost or skips events. Throws when the node rejects the token.
   */
  async run() {
    await this.list();
    for (;;) {
      const turn = this.#turn = new Turn();
      const error = await this.#follow(turn).catch((cause) => cause);
      if (turn.signal.aborted) {
        await nextTurn();
        continue;
      }
      turn.end();
      this.#setStreaming(false);
      if (error?.needsToken) {
        this.markStale(error);
        throw error;
      }
      await this.list().catch(() => undefined); // if the node is gone, say so at once
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /** Read the event stream again from its start, because a new token may have other scopes. */
  restartStream() {
    this.#turn?.end();
    this.kinds = KIND_CHOICES[0].split(",");
    this.userEvents = [];
    this.#index = 0;
  }

  #setStreaming(isOpen) {
    if (isOpen === this.isStreaming) return;
    this.isStreaming = isOpen;
    this.#tell("stream");
  }

  /** Mark the member list as stale until it has been fetched again. Dispatches `stale`, as does the recovery. */
  markStale(error) {
    if (!this.about.local_id) return; // nothing is shown yet
    this.error = error;
    this.#refreshAfter(RETRY_MS);
    this.#tell("stale");
  }

  /** Follow every kind of event that the token may read. */
  async #follow(turn) {
    const listener = {
      opened: () => {
        turn.begin();
        this.#setStreaming(true);
      },
      seen: (kind, event) => this.#see(kind, event),
      signal: turn.signal,
    };
    for (const kinds of KIND_CHOICES.slice(KIND_CHOICES.indexOf(this.kinds.join()))) {
      this.kinds = kinds.split(",");
      try {
        return await follow(this.#index, kinds, listener);
      } catch (error) {
        if (error.status !== 403 || kinds === KIND_CHOICES.at(-1)) throw error;
      }
    }
  }

  /** Fetch the full member list. A redraw clears the text selection, so frequent polls redraw only for a new notice. */
  async list({ isPoll = false } = {}) {
    const { members, ...about } = await read("/v1/cluster/members").catch((error) => {
      this.markStale(error);
      throw error;
    });
    const wasStale = this.isStale;
    this.error = null;
    this.heardAt = Date.now() / 1000;
    this.about = about;
    for (const member of members) {
      member.since = readTime(member.changed_at);
      dropStaleRoundTrip(member);
    }
    this.members = new Map(members.map((member) => [member.id, member]));
    this.#events = this.#events.filter((event) => event.index > about.index);
    for (const event of this.#events) this.#apply(event);
    const notices = JSON.stringify([about.partial, about.isolated, about.missing, members.filter((one) => one.restarting_until).map((one) => one.id)]);
    if (!isPoll || notices !== this.#shown.notices || performance.now() - this.#shown.at >= REFRESH_MS) {
      this.#shown = { notices, at: performance.now() };
      this.#changed();
    }
    const { size } = this.members;
    const pause = size > LARGE ? REFRESH_LARGE_MS : size <= SMALL || about.partial ? REFRESH_SMALL_MS : REFRESH_MS;
    this.#refreshAfter(pause);
    if (wasStale) this.#tell("stale");
  }

  /** Fetch the evidence about a member, unless its status is unchanged since the last time. A failure yields `{ error }`. */
  explain(id) {
    const member = this.members.get(id);
    const failure = (error) => ({ error: error.needsToken ? error.explanation : error.message });
    const load = () => read(`/v1/cluster/explain/${encodeURIComponent(id)}`).catch((error) => {
      if (error.status !== 404) throw error;
      return failure(error); // an unknown member is cached like any other
    });
    return this.#explanations.get(id, [member?.status, member?.incarnation, member?.since], load).catch(failure);
  }

  #refreshAfter(pauseMs) {
    clearTimeout(this.#refreshTimer);
    this.#refreshTimer = setTimeout(() => this.#refresh(), pauseMs);
  }

  /** A rejected token stays rejected, so only signing in leads to another request. */
  #refresh() {
    if (this.error?.needsToken) return;
    if (document.hidden && !this.isStale) this.#refreshAfter(REFRESH_MS);
    else this.list({ isPoll: true }).catch(() => undefined);
  }

  #see(kind, event) {
    if (kind === "gap") {
      this.#index = event.until;
      this.#listSoon();
      this.#tell("stream");
      return;
    }
    if (kind === "end") return;
    this.#index = event.index;
    event.at = readTime(event.time);
    if (!kind.startsWith("user-")) this.#tell("transition");
    else if (this.userEvents.push(event) > USER_EVENTS_MAX) this.userEvents.shift();
    if (!kind.startsWith("member-")) {
      this.#changed();
      return;
    }
    if (event.index <= this.about.index) return; // the list is newer
    if (this.#events.push(event) > EVENTS_MAX) this.#events.shift();
    const member = this.#apply(event);
    if (!member || ["member-update", "member-restart", "member-join", "member-failed"].includes(kind)) this.#listSoon();
    this.#changed();
  }

  /** Apply an event to its member, and return the member. */
  #apply(event) {
    const member = this.members.get(event.id);
    if (event.status === null) this.members.delete(event.id);
    else if (member) {
      Object.assign(member, { status: event.status, incarnation: event.incarnation, since: event.at });
      dropStaleRoundTrip(member);
    }
    return member;
  }

  #listSoon() {
    this.#listTimer ||= setTimeout(() => {
      this.#listTimer = 0;
      this.list().catch(() => undefined);
    }, LIST_PAUSE_MS);
  }

  #changed() {
    this.#paint ||= setTimeout(() => {
      this.#paint = 0;
      this.#tell("change");
    }, 1000 / PAINTS_PER_SECOND);
  }

  #tell(kind) {
    this.dispatchEvent(new Event(kind));
  }
}

/** The API keeps the last round-trip time of a member that is gone, which would look like a sign of life. */
function dropStaleRoundTrip(member) {
  if (member.status === "failed" || member.status === "left") member.rtt_s = null;
}
