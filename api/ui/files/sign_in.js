// The prompt for a token. It stays open until the node accepts one, and the tab keeps its current token until then.

import { useToken } from "./api.js";

/** Quotes that an editor or a chat program may have put around a token. */
const SURROUNDING = /^[\s"'`‘’“”„«»]+|[\s"'`‘’“”„«»]+$/g;
const place = (id) => document.getElementById(id);

/** Dispatches `change` when the tab has a new token. */
export class SignIn extends EventTarget {
  #dialog = place("login");
  #answer = null;

  /** Prompt for a token with a scope, and return whether the tab got one. Calls share a prompt that is already open. */
  ask(why, scope, { canCancel = true } = {}) {
    this.#answer ??= this.#prompt(why, scope, canCancel).finally(() => { this.#answer = null; });
    return this.#answer;
  }

  /** Wait until the tab has a new token. */
  changed() {
    return new Promise((resolve) => this.addEventListener("change", resolve, { once: true }));
  }

  async #prompt(why, scope, canCancel) {
    const closing = new AbortController();
    const { signal } = closing;
    place("login-why").textContent = why;
    place("login-reading").hidden = scope === "admin";
    place("login-cancel").hidden = !canCancel;
    place("login-cancel").addEventListener("click", () => this.#dialog.close(), { signal });
    this.#dialog.addEventListener("submit", (event) => this.#submit(event, scope, signal), { signal });
    this.#dialog.returnValue = "";
    this.#dialog.showModal();
    await new Promise((resolve) => this.#dialog.addEventListener("close", resolve, { once: true }));
    closing.abort();
    place("token").value = "";
    return this.#dialog.returnValue === "accepted";
  }

  async #submit(event, scope, signal) {
    event.preventDefault();
    place("login-why").textContent = "Checking the token…";
    try {
      await useToken(place("token").value.replace(SURROUNDING, ""), scope, signal);
    } catch (error) {
      if (signal.aborted) return;
      place("login-why").textContent = error.explanation;
      place("token").select();
      return;
    }
    this.#dialog.close("accepted");
    this.dispatchEvent(new Event("change"));
  }
}
