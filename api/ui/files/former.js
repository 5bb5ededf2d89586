// Members that are no longer in the member list: what the journal and the revocations say about them.

import { change, read } from "./api.js";

/** The latest journal entries that are fetched about one member. */
const ENTRIES_MAX = 20;
/** The members whose entries are cached. A view must not look up more than this at once. */
export const LOOKUPS_MAX = 50;

export class FormerMembers {
  #cluster;
  /** The latest searches of the journal, by name or ID, oldest first. */
  #searches = new Map();

  constructor(cluster) {
    this.#cluster = cluster;
  }

  /** Return the journal's `entries` about the last member with this name or ID, and its `revocation` if it is revoked. */
  async find(wanted) {
    if (this.#cluster.isStale) throw this.#cluster.error;
    const [entries, revocations] = await Promise.all([this.entries(wanted, this.#cluster.about.index), readRevoked()]);
    const id = entries[0]?.id ?? wanted.toUpperCase();
    return { entries, revocation: revocations.find((one) => one.id === id) };
  }

  /** Return the entries about a member, newest first. A search scans the journal, so it is made once per `version`. */
  entries(wanted, version) {
    const cache = this.#searches;
    let search = cache.get(wanted);
    if (search?.version !== version) {
      search = { version, response: searchJournal(wanted) };
      search.response.catch(() => cache.delete(wanted));
    }
    cache.delete(wanted);
    cache.set(wanted, search);
    if (cache.size > LOOKUPS_MAX + 1) cache.delete(cache.keys().next().value); // one more for the panel
    return search.response;
  }
}

async function searchJournal(name) {
  const { entries } = await read(`/v1/cluster/journal?${new URLSearchParams({ kind: "member", name, limit: ENTRIES_MAX })}`);
  return entries.filter((entry) => entry.id === entries[0].id);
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
