// Requests to this node. The token stays in this module's memory, and goes out as a header alone.

let token = "";

/** Use another token from now on. */
export function useToken(text) {
  token = text.trim();
}

/** Exchange the code in the page's address, which `shoal ui` made, for a token; the address keeps none of it. */
export async function useCode() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (!code) return;
  history.replaceState(null, "", location.pathname);
  useToken((await (await send("/v1/cluster/sign-in", { method: "POST", body: JSON.stringify({ code }) })).json()).token);
}

export class Refused extends Error {
  constructor(status, sentence) {
    super(sentence);
    this.status = status;
  }
  /** Whether another token could help. */
  get needsToken() {
    return this.status === 401 || this.status === 403;
  }
}

async function send(path, options = {}) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const answer = await fetch(path, { ...options, headers, cache: "no-store", credentials: "omit" });
  if (answer.ok) return answer;
  const text = await answer.text();
  let sentence = text;
  try {
    sentence = JSON.parse(text).error ?? text;
  } catch {
    // it is a sentence already
  }
  throw new Refused(answer.status, sentence || `the node responded with status ${answer.status}`);
}

/** Fetch JSON; a Refused has the node's sentence. */
export async function read(path) {
  return (await send(path)).json();
}

/** Change something; a Refused has the node's sentence. */
export async function change(method, path, body) {
  return (await send(path, { method, body: JSON.stringify(body) })).json();
}

/** Follow the events of some kinds after an index for as long as the stream lasts; `seen` gets each kind and its data. */
export async function follow(index, kinds, seen, signal) {
  const answer = await send(`/v1/cluster/events?index=${index}&kind=${kinds}`, { signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n\n");
    rest = parts.pop();
    for (const part of parts) {
      const fields = Object.fromEntries(part.split("\n").map((line) => line.split(/: ?(.*)/s).slice(0, 2)));
      if (fields.data) seen(fields.event, JSON.parse(fields.data));
    }
  }
}
