// Requests to this node. The token is kept only in memory and is sent only in a header.

/** A frozen node accepts a request and never responds. Reading the body may take longer. */
const TIMEOUT_MS = 10000;

let token = "";

/** Set the token for subsequent requests. */
export function useToken(text) {
  token = text.trim();
}

/** Exchange the sign-in code that `shoal ui` put in the URL for a token, and remove the code from the URL. */
export async function useCode() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (!code) return;
  history.replaceState(null, "", location.pathname);
  const answer = await change("POST", "/v1/cluster/sign-in", { code }).catch((error) => {
    error.signInReason = "This sign-in link has expired or has already been used.";
    throw error;
  });
  useToken(answer.token);
}

class NoResponse extends Error {
  constructor(cause) {
    super("The node is not responding.", { cause });
    this.explanation = this.message;
  }
}

export class Refused extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
    const rejection = status === 403 ? `This token lacks the ${/\w+:read/.exec(message) ?? "required"} scope.` : "This token is not valid. It may have expired or been revoked.";
    /** For the sign-in prompt. The node's own message is written for API clients. */
    this.signInReason = token ? rejection : "This cluster requires a token.";
  }
  /** Whether another token could help. */
  get needsToken() {
    return this.status === 401 || this.status === 403;
  }
  /** Why a view has no data. */
  get explanation() {
    return this.needsToken ? this.signInReason : `The node responded with an error: ${this.message.replace(/\.$/, "")}.`;
  }
}

async function send(path, options = {}) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const answer = await fetch(path, { ...options, headers, cache: "no-store", credentials: "omit" }).catch((cause) => {
    throw new NoResponse(cause);
  });
  if (answer.ok) return answer;
  const text = await answer.text();
  let message = text;
  try {
    message = JSON.parse(text).error ?? text;
  } catch {
    // the body is plain text
  }
  throw new Refused(answer.status, message || `the node responded with status ${answer.status}`);
}

/** Fetch JSON. Throws `Refused` with the node's error message, or `NoResponse`. */
export async function read(path) {
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), TIMEOUT_MS);
  const answer = await send(path, { signal: timeout.signal }).finally(() => clearTimeout(timer));
  return answer.json().catch((cause) => {
    throw new NoResponse(cause);
  });
}

/** Send a write request. Throws `Refused` with the node's error message. */
export async function change(method, path, body) {
  return (await send(path, { method, body: JSON.stringify(body) })).json();
}

/** Stream events of the given kinds after `index` until the stream ends. Calls `opened()`, then `seen(kind, data)` for each. */
export async function follow(index, kinds, { opened, seen, signal }) {
  const answer = await send(`/v1/cluster/events?index=${index}&kind=${kinds}`, { signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  opened();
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
