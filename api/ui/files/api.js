// Requests to this node. The token is kept only in memory and is sent only in a header.

/** A frozen node accepts a request and never responds. Reading the body may take longer. */
const TIMEOUT_MS = 10000;

/** For each scope that the dashboard asks for, a cheap request that needs it. */
const PROBES = { "node:read": "/v1/cluster/tags", admin: "/v1/cluster/keys" };

let token = "";

/** Use a token for subsequent requests, once the node has confirmed that it has a scope. Throws like `read`. */
export async function useToken(candidate, scope, signal) {
  // `fetch` rejects other characters in a header, with the same error as for a node that is down.
  if (!/^[!-~]+$/.test(candidate)) throw new Refused(401, "malformed token", { hasToken: true });
  await send(PROBES[scope], { signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) }, candidate);
  token = candidate;
}

/** Exchange the sign-in code that `shoal ui` put in the URL for a token, and replace the code with the `view` that the tab had. */
export async function useCode() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (!code) return;
  history.replaceState(null, "", location.pathname + (history.state?.view ?? ""));
  const answer = await change("POST", "/v1/cluster/sign-in", { code }).catch((error) => {
    error.signInReason = "This sign-in link has expired or has already been used.";
    throw error;
  });
  token = answer.token;
}

class NoResponse extends Error {
  constructor(cause) {
    super("The node is not responding.", { cause });
    this.explanation = this.message;
  }
}

export class Refused extends Error {
  constructor(status, message, { code, scope, hasToken }) {
    super(message);
    this.status = status;
    this.code = code;
    const rejection = status === 403 ? `This token lacks the ${scope ?? "required"} scope.` : "This token is not valid. It may have expired or been revoked.";
    /** For the sign-in prompt. The node's own message is written for API clients. */
    this.signInReason = hasToken ? rejection : "This cluster requires a token.";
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

async function send(path, options, secret = token) {
  const headers = secret ? { Authorization: `Bearer ${secret}` } : {};
  const answer = await fetch(path, { ...options, headers, cache: "no-store", credentials: "omit" }).catch((cause) => {
    throw new NoResponse(cause);
  });
  if (answer.ok) return answer;
  const text = await answer.text();
  let problem = {};
  try {
    problem = JSON.parse(text);
  } catch {
    // the body is plain text
  }
  const message = (problem.error ?? text) || `the node responded with status ${answer.status}`;
  const scope = answer.headers.get("WWW-Authenticate")?.match(/\bscope="([^"]+)"/)?.[1]; // RFC 6750
  throw new Refused(answer.status, message, { code: problem.code, scope, hasToken: !!secret });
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
  // When the browser has no connection to spare, other requests go first.
  const answer = await send(`/v1/cluster/events?index=${index}&kind=${kinds}`, { signal, priority: "low" });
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
