// The Security tab: the license, the IDs of the cluster keys, and revoked members.

import { change, read } from "./api.js";
import { make, table, terms } from "./dom.js";

export class AccessView {
  #place;
  #cluster;
  #changes;
  #logIn;

  /** `logIn` prompts for a token and resolves when the prompt closes. */
  constructor(place, cluster, changes, logIn) {
    this.#place = place;
    this.#cluster = cluster;
    this.#changes = changes;
    this.#logIn = logIn;
  }

  async render() {
    const parts = await Promise.all([
      this.#part("License", "/v1/cluster/license", showLicense),
      this.#part("Cluster keys", "/v1/cluster/keys", (answer) => [showKeys(answer), this.#offerRotation()]),
      this.#part("Revoked members", "/v1/cluster/revocations", (answer) => this.#showRevocations(answer)),
    ]);
    this.#place.replaceChildren(make("div", { class: "scroll" }, parts));
  }

  async #part(title, path, show) {
    const shown = await read(path).then(show, (error) => this.#refusal(error));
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
      "tr", {}, make("th", { scope: "row" }, one.id), make("td", {}, new Date(one.at).toLocaleString()),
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
    if (!error.needsToken) return make("p", { class: "hint" }, error.message);
    const offer = async () => {
      await this.#logIn("Viewing this section requires an admin token.");
      await this.render();
    };
    return make("button", { class: "offer", onclick: offer }, "Sign in with an admin token");
  }
}

function showLicense({ license }) {
  if (!license) return make("p", { class: "hint" }, "Open license: no seat limit and no expiry date.");
  const plain = Object.entries(license).filter(([, value]) => value !== null && typeof value !== "object");
  return make("dl", {}, terms(plain.map(([key, value]) => [key.replaceAll("_", " "), String(value)])));
}

function showKeys({ keys }) {
  return table(["Key", "State", "Confirmed by"], keys.map((key) => make(
    "tr", {}, make("th", { scope: "row" }, key.id), make("td", {}, key.state === "primary" ? "in use" : "installed"),
    make("td", {}, `${key.shown_count} of ${key.member_count}`),
  )));
}
