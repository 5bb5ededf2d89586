// The Security tab: this node's protections, the IDs of the cluster keys, revoked members and the license.

import { change, read } from "./api.js";
import { badge, make, redraw, statusMark, table, terms } from "./dom.js";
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
  #parts = make("div");
  #status;
  #cluster;
  #changes;
  #logIn;

  /** `logIn` prompts for a token and resolves when the prompt closes. */
  constructor(place, cluster, status, changes, logIn) {
    place.append(make("div", { class: "scroll" }, this.#protections, this.#parts));
    this.#status = status;
    this.#cluster = cluster;
    this.#changes = changes;
    this.#logIn = logIn;
  }

  async render() {
    this.showProtections();
    const parts = await Promise.all([
      this.#part("Cluster keys", "/v1/cluster/keys", (answer) => [showKeys(answer), this.#offerRotation()]),
      this.#part("Revoked members", "/v1/cluster/revocations", (answer) => this.#showRevocations(answer)),
      this.#part("License", "/v1/cluster/license", showLicense),
    ]);
    this.#parts.replaceChildren(...parts);
  }

  showProtections() {
    const { report, error } = this.#status;
    redraw(this.#protections, [report?.security, error?.message, this.#cluster.isStale], () => [
      make("h2", {}, "This node"),
      report ? protections(report.security) : error ? this.#refusal(error) : make("p", { class: "hint" }, "Loading…"),
    ]);
  }

  async #part(title, path, show) {
    const response = this.#cluster.isStale ? Promise.reject(this.#cluster.error) : read(path);
    const shown = await response.then(show, (error) => this.#refusal(error));
    return make("div", { class: "part" }, make("h2", {}, title), shown);
  }

  #offerRotation() {
    return make("p", {}, this.#changes.offer({
      title: "Rotate the cluster key", name: this.#cluster.shortId,
      effect: "A new key is sent to all members, and the old keys are retired. Members that are down receive it when they return. Revoked nodes do not receive it.",
      run: async () => {
        await change("POST", "/v1/cluster/keys/rotate", {});
        await this.render();
      },
    }));
  }

  #showRevocations({ revocations }) {
    const revoked = revocations.filter((one) => one.revoked);
    if (!revoked.length) return make("p", { class: "hint" }, "No members are revoked.");
    return table(["ID", "Revoked", "By", ""], revoked.map((one) => make(
      "tr", {}, make("th", { scope: "row" }, one.id), make("td", {}, localizeTimes(one.at)),
      make("td", {}, one.issuer), make("td", {}, this.#changes.offer({
        title: "Reinstate", name: one.id.slice(-6).toLowerCase(), effect: `${one.id} will be allowed to join the cluster again.`,
        run: async () => {
          await change("POST", "/v1/cluster/revocations", { id: one.id, revoked: false });
          await this.render();
        },
      })),
    )));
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
  return make("dl", {}, terms(plain.map(([key, value]) => [key.replaceAll("_", " "), localizeTimes(String(value))])));
}

function showKeys({ keys }) {
  return table(["Key", "State", "Confirmed by"], keys.map((key) => make(
    "tr", {}, make("th", { scope: "row" }, key.id), make("td", {}, key.state === "primary" ? "in use" : "installed"),
    make("td", {}, `${key.shown_count} of ${key.member_count}`),
  )));
}
