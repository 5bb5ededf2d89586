// Members that are no longer in the member list: what the journal and the revocations say about them.

import { change, read } from "./api.js";
import { Cache } from "./cache.js";

/** The latest journal entries that are fetched about one member. */
const ENTRIES_MAX = 20;
/** The members whose entries are cached. A view must not look up more than this at once. */
export const LOOKUPS_MAX = 50;

export class FormerMembers {
  #cluster;
  // A search scans the journal. The panel and the list of revoked members can show the same member, at different versions.
  #panelSearch = new Cache(1);
  #listSearches = new Cache(LOOKUPS_MAX);

  constructor(cluster) {
    this.#cluster = cluster;
  }

  /** Return the journal's `entries` about the last member with this name or ID, and its `revocation` if it is revoked. */
  async find(wanted) {
    if (this.#cluster.isStale) throw this.#cluster.error;
    const search = this.#panelSearch.get(wanted, this.#cluster.about.index, () => searchJournal(wanted));
    const [entries, revocations] = await Promise.all([search, readRevoked()]);
    const id = entries[0]?.id ?? wanted.toUpperCase();
    return { entries, revocation: revocations.find((one) => one.id === id) };
  }

  /** Return the entries about the member that a revocation names, newest first. */
  entries({ id, version }) {
    return this.#listSearches.get(id, version, () => searchJournal(id));
  }
}

async function searchJournal(name) {
  const { entries } = await read(`/v1/cluster/journal?${new URLSearchParams({ kind: "member", name, limit: ENTRIES_MAX })}`);
  // The search ignores case, but names that differ in case belong to different members.
  const latest = entries.find((entry) => entry.name === name) ?? entries[0];
  return entries.filter((entry) => entry.id === latest.id);
}

/** Return the revocations that are in effect, newest first. */
export async function readRevoked() {
  const { revocations } = await read("/v1/cluster/revocations");
  return revocations.filter((one) => one.revoked).sort((one, other) => other.version - one.version);
}

/** Quote a word if necessary. A shell would expand the brackets of an IPv6 address. */
function shellWord(text) {
  return /^[\w.:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Return the action that reinstates an ID, for `Changes.offer`. `last` is its latest journal entry, if there is one. */
export function reinstatement(id, last, refresh) {
  const subject = last?.name ?? id;
  return {
    title: "Reinstate", subject, name: last?.name ?? id.slice(-6).toLowerCase(),
    effect: `${subject} will be allowed to join the cluster again.`,
    signed: [["", `shoal peers reinstate ${id}`]],
    next: [
      "To bring the node back, invite it with the command below. If the cluster key has been rotated, first restart it with a current key file and without `--join`.",
      `shoal peers add ${shellWord(last?.address ?? "ADDRESS")}`,
    ],
    run: async () => {
      await change("POST", "/v1/cluster/revocations", { id, revoked: false });
      refresh();
    },
  };
}
