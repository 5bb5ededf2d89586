// A copy of the recent part of this node's journal, and the current state of the catalog that it leads up to.

import { read } from "./api.js";
import { readTime } from "./time.js";
import { readVerdicts } from "./verdicts.js";

const PAGE_SIZE = 1000;
/** Per feed, so that a flapping check cannot push out member events. Every redraw goes through all entries. */
const ENTRIES_MAX = 10000;
/** Entries can be backdated, so an update rereads everything. A feed longer than a page does that only this often. */
const REREAD_MS = 60000;
/** How far before the time range to look for losses: the default of `reap_after`, and at most this many entries. */
const EARLIER_S = 86400;
const EARLIER_MAX = 200;

const NO_CATALOG = { nodes: [], verdicts: [], expectations: new Map(), earlier: [], catalogError: null };

export class Journal {
  members = new Feed("member", "agent");
  catalog = new Feed("service", "check");
  actions = new Feed("admin");
  feeds = [this.members, this.catalog, this.actions];
  /** Every node with its instances and failing checks. */
  nodes = [];
  /** The node's judgment of the services; see verdicts.js. */
  verdicts = [];
  /** The node's setting `dns_only_passing`. */
  isOnlyPassing = false;
  /** By service name in lowercase: `since` when it is expected, and in which `datacenters`, or none for anywhere. */
  expectations = new Map();
  /** The latest entries about instances from before the time range, oldest first. */
  earlier = [];
  /** Why the catalog could not be read, or null. Without it, the journal does not tell the state of any service. */
  catalogError = null;
  /** When the latest update that succeeded began, in Unix seconds. */
  readAt = 0;
  /** The kinds that the token may read. */
  #allowed = null;

  /** Fetch the entries from `since` on that are still missing. Calls must not overlap. */
  async update(since) {
    const started = Date.now() / 1000;
    if (!this.#allowed) {
      this.#allowed = (await read("/v1/cluster/journal?kind=all&limit=1")).kinds;
      for (const feed of this.feeds) feed.restart(this.#allowed);
    }
    const state = this.catalog.isDenied ? NO_CATALOG : await readCatalog(since).catch((catalogError) => ({ ...NO_CATALOG, catalogError }));
    for (const feed of this.feeds) await feed.update(since);
    Object.assign(this, state, { readAt: started });
  }

  /** Make the next update read everything again, as is necessary after a restart or with another token. */
  invalidate() {
    this.#allowed = null;
  }
}

async function readCatalog(since) {
  const query = new URLSearchParams({ kind: "service", since: moment(since - EARLIER_S), until: moment(since), limit: EARLIER_MAX });
  const [{ nodes }, services, { entries }] = await Promise.all(
    ["nodes?detail=true", "services", `journal?${query}`].map((path) => read(`/v1/cluster/${path}`)),
  );
  // A node with a partial view does not confirm that there are none.
  const listed = await read("/v1/cluster/expectations").catch(() => ({ expectations: [] }));
  const expectations = new Map(listed.expectations.map((one) => [one.service, { since: readTime(one.changed_at), datacenters: one.datacenters }]));
  const earlier = entries.map(withTimes).reverse();
  return { nodes, verdicts: readVerdicts(services), isOnlyPassing: services.dns_only_passing, expectations, earlier, catalogError: null };
}

const moment = (unixSeconds) => new Date(Math.max(0, unixSeconds) * 1000).toISOString();
const withTimes = (entry) => ({ ...entry, at: readTime(entry.time), end: readTime(entry.until ?? entry.time) });

/** The entries of the kinds that one scope grants access to. */
class Feed {
  /** Oldest first, each with `at` and `end` in Unix seconds. They differ only for a period without records. */
  entries = [];
  /** No entry is missing from this time on. */
  wholeSince = 0;
  isTruncated = false;
  isDenied = false;
  failure = "";
  #kinds;
  #since = Infinity;
  #rereadAt = 0;

  constructor(...kinds) {
    this.#kinds = kinds;
  }

  restart(allowed) {
    this.#since = Infinity;
    this.isDenied = !allowed.includes(this.#kinds[0]);
    if (this.isDenied) this.entries = [];
  }

  async update(since) {
    if (this.isDenied) return;
    const isIncremental = since >= this.#since && this.entries.length > PAGE_SIZE && performance.now() < this.#rereadAt;
    const held = isIncremental ? this.entries.filter((entry) => entry.end >= since) : [];
    const from = Math.floor(held.length ? Math.min(held.at(-1).at, Date.now() / 1000) : since);
    const query = new URLSearchParams({ kind: this.#kinds.join(), since: moment(from), limit: PAGE_SIZE });
    const fetched = [];
    let page;
    do {
      page = await read(`/v1/cluster/journal?${query}`);
      fetched.push(...page.entries.map(withTimes));
      query.set("cursor", page.next);
    } while (page.next && fetched.length < ENTRIES_MAX);
    this.entries = [...held.filter((entry) => entry.end < from), ...fetched.reverse()]
      .sort((one, other) => one.at - other.at).slice(-ENTRIES_MAX);
    this.isTruncated = this.entries.length === ENTRIES_MAX;
    this.wholeSince = this.isTruncated ? this.entries[0].at : readTime(page.whole_since);
    this.failure = page.failure;
    this.#since = since;
    if (!isIncremental) this.#rereadAt = performance.now() + REREAD_MS;
  }
}
