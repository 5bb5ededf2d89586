// The Security tab: this node's protections, the IDs of the cluster keys, revoked members and the license.

import { change, read } from "./api.js";
import { badge, make, redraw, statusMark, table, terms } from "./dom.js";
import { LOOKUPS_MAX, readRevoked, reinstatement } from "./former.js";
import { link } from "./location.js";
import { prose } from "./prose.js";
import { localizeTimes } from "./time.js";

/** For each field of the status's `security`: its title, and what it means when on and when off. */
const PROTECTIONS = {
  acl: ["ACL", "API requests need a token with the right scope.",
    "Anyone who can reach the HTTP port can read the cluster's state and register services. To require tokens, set `--acl`."],
  tls: ["TLS", "HTTP connections are encrypted.",
    "HTTP requests and their tokens are sent in the clear. To encrypt them with automatic certificates, create a CA with `shoal init --tls DIR`, "
    + "set `--http-tls-ca` to its `ca.pem` on every node, and put its `ca.key` beside that file on at least one."],
  operator_key: ["Operator key", "Revocations and cluster key changes must be signed with the operator key.",
    "Any member can revoke others and change the cluster key. To prevent that, run `shoal keys operator` and set `--revocation-operator-key` on every node."],
};

export class AccessView {
  #protections = make("div", { class: "part" });
  #keys = make("div", { class: "part" });
  #revoked = make("div", { class: "part" });
  #license = make("div", { class: "part" });
  #status;
  #cluster;
  #former;
  #changes;
  #logIn;

  /** `logIn` prompts for an admin token and resolves when the prompt closes. */
  constructor(place, cluster, status, former, changes, logIn) {
    place.append(make("div", { class: "scroll" }, this.#protections, this.#keys, this.#revoked, this.#license));
    this.#status = status;
    this.#cluster = cluster;
    this.#former = former;
    this.#changes = changes;
    this.#logIn = logIn;
  }

  async render() {
    this.showProtections();
    await Promise.all([
      this.#renderPart(this.#keys, "Cluster keys", () => read("/v1/cluster/keys"), showKeys, this.#offerRotation()),
      this.#renderPart(this.#revoked, "Revoked members", () => this.#readRevoked(), (revoked) => this.#showRevoked(revoked)),
      this.#renderPart(this.#license, "License", () => read("/v1/cluster/license"), showLicense),
    ]);
  }

  showProtections() {
    const { report, error } = this.#status;
    redraw(this.#protections, [report?.security, error?.message, this.#cluster.isStale], () => [
      make("h2", {}, "This node"),
      report ? protections(report.security) : error ? this.#refusal(error) : make("p", { class: "hint" }, "Loading…"),
    ]);
  }

  /** `load` fetches the data that `show` draws. */
  async #renderPart(part, title, load, show, action = null) {
    const response = this.#cluster.isStale ? Promise.reject(this.#cluster.error) : load();
    const { data, error } = await response.then((data) => ({ data }), (error) => ({ error }));
    const { isStale } = this.#cluster;
    redraw(part, [data, error?.explanation, isStale], () => [make("h2", {}, title), error ? this.#refusal(error) : show(data), !isStale && action]);
  }

  #offerRotation() {
    return make("p", {}, this.#changes.offer({
      title: "Rotate the cluster key", name: this.#cluster.shortId,
      effect: "A new key is sent to all members, and the old keys are retired. Members that are down receive it when they return. Reaped and revoked nodes do not receive it.",
      signed: [["", "shoal keys rotate"]],
      hasResult: true,
      run: async () => {
        const done = await change("POST", "/v1/cluster/keys/rotate", {});
        this.render();
        const names = [done.missing, done.away, done.left_out, done.reaped].flat();
        return done.summary.map((line) => prose(line, names));
      },
    }));
  }

  async #readRevoked() {
    const revoked = [];
    for (const one of await readRevoked()) {
      // The node searches its journal for one request at a time. Without the journal, a row has only the ID.
      const [last] = revoked.length < LOOKUPS_MAX ? await this.#former.entries(one).catch(() => []) : [];
      revoked.push({ id: one.id, at: one.at, issuer: this.#issuerName(one.issuer), last });
    }
    return revoked;
  }

  #showRevoked(revoked) {
    const rows = revoked.map(({ id, at, issuer, last }) => make(
      "tr", {}, make("th", { scope: "row" }, make("a", { href: link("security", "", { member: id }) }, last?.name ?? "unknown")),
      make("td", {}, id), make("td", {}, localizeTimes(at)), make("td", {}, issuer),
      make("td", {}, this.#changes.offer(reinstatement(id, last, () => this.render()))),
    ));
    return rows.length ? table(["Member", "ID", "Revoked", "By", "Action"], rows) : make("p", { class: "hint" }, "No members are revoked.");
  }

  #issuerName(id) {
    return this.#cluster.members.get(id)?.name ?? (this.#status.hasOperatorKey ? "the operator key" : id);
  }

  #refusal(error) {
    if (!error.needsToken || this.#cluster.isStale) return make("p", { class: "hint" }, statusMark("unknown", "Unknown."), " ", prose(error.explanation));
    const offer = async () => {
      await this.#logIn("Viewing this section requires an admin token.");
      await this.render();
    };
    return make("button", { class: "offer", onclick: offer }, "Sign in with an admin token");
  }
}

function protections(security) {
  return make("ul", { class: "protections" }, Object.entries(PROTECTIONS).map(([name, [title, on, off]]) => make(
    "li", {}, make("strong", {}, title), security[name] ? badge("passing", "on") : badge("off"),
    make("span", { class: "soft" }, prose(security[name] ? on : off)),
  )));
}

function showLicense({ license }) {
  if (!license) return make("p", { class: "hint" }, "Open license: no seat limit and no expiry date.");
  const plain = Object.entries(license).filter(([, value]) => value !== null && typeof value !== "object");
  const show = (key, value) => (key.endsWith("_at") ? localizeTimes(value) : String(value));
  return make("dl", {}, terms(plain.map(([key, value]) => [key.replaceAll("_", " "), show(key, value)])));
}

function showKeys({ keys }) {
  return table(["Key", "State", "Confirmed by"], keys.map((key) => make(
    "tr", {}, make("th", { scope: "row" }, key.id), make("td", {}, key.state === "primary" ? "in use" : "installed"),
    make("td", {}, `${key.shown_count} of ${key.member_count}`),
  )));
}
