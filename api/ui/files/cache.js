// Responses that are fetched once for each version of what they describe, however often a view is redrawn.

export class Cache {
  #sizeMax;
  /** By key, the least recently used first. */
  #requests = new Map();

  constructor(sizeMax) {
    this.#sizeMax = sizeMax;
  }

  /** Return the promise of `load`, which is called only if `version`, any JSON value, has changed. Failures are not cached. */
  get(key, version, load) {
    const requests = this.#requests;
    const wanted = JSON.stringify(version);
    let request = requests.get(key);
    if (!request || request.version !== wanted) {
      request = { version: wanted, response: load() };
      request.response.catch(() => requests.get(key) === request && requests.delete(key));
    }
    requests.delete(key);
    requests.set(key, request);
    if (requests.size > this.#sizeMax) requests.delete(requests.keys().next().value);
    return request.response;
  }
}
