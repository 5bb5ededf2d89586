// Confirmation dialogs for admin actions. Each explains its effect, and requires a typed name and an admin token.

import { make } from "./dom.js";
import { prose } from "./prose.js";

export class Changes {
  #dialog;
  #logIn;

  /** `logIn` prompts for a token and resolves when the prompt closes. */
  constructor(dialog, logIn) {
    this.#dialog = dialog;
    this.#logIn = logIn;
  }

  /** Create a button for an action, given its `title`, its `effect`, the `name` to type, and a `run` callback. */
  offer(change) {
    return make("button", { class: "offer", onclick: () => this.#ask(change) }, `${change.title}…`);
  }

  #ask({ title, effect, name, reason, run }) {
    const typed = make("input", { id: "typed", autocomplete: "off", spellcheck: "false", required: true });
    const why = reason ? make("input", { id: "reason", autocomplete: "off" }) : null;
    const failure = make("p", { class: "failed", role: "alert" });
    const confirm = make("button", { disabled: true }, title);
    typed.addEventListener("input", () => { confirm.disabled = typed.value.trim() !== name; });
    const submit = async (event) => {
      event.preventDefault();
      if (typed.value.trim() !== name) return;
      confirm.disabled = typed.disabled = true; // prevent a double submit
      failure.textContent = "";
      try {
        await this.#run(() => run(why?.value ?? ""));
        this.#dialog.close();
      } catch (error) {
        failure.replaceChildren(...prose(error.message, [name, why?.value ?? ""]));
        confirm.disabled = typed.disabled = false;
      }
    };
    this.#dialog.replaceChildren(make(
      "form", { onsubmit: submit },
      make("h2", { id: "change-title" }, title), make("p", {}, effect),
      why ? [make("label", { for: "reason" }, reason), why] : null,
      make("label", { for: "typed" }, "Type ", make("code", {}, name), " to confirm"), typed, failure, confirm, " ",
      make("button", { type: "button", onclick: () => this.#dialog.close() }, "Cancel"),
    ));
    this.#dialog.showModal();
    typed.focus();
  }

  async #run(make) {
    try {
      await make();
    } catch (error) {
      if (!error.needsToken) throw error;
      await this.#logIn("This change requires an admin token.");
      await make();
    }
  }
}
