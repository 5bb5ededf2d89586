// Confirmation dialogs for admin actions. Each explains its effect, and requires a typed name and an admin token.
// An action that must be signed with the operator key shows its command instead, because the page never has that key.

import { make } from "./dom.js";
import { prose } from "./prose.js";

const SENT = "The request was sent, and the node has not responded yet. It cannot be canceled, and may still take effect.";
const LOST = "The connection ended without a response, so the request may or may not have taken effect.";

export class Changes {
  #dialog;
  #notices;
  #status;
  #logIn;

  /** `notices` shows the actions whose dialog was closed early. `logIn` returns whether the tab got an admin token. */
  constructor(dialog, notices, status, logIn) {
    this.#dialog = dialog;
    this.#notices = notices;
    this.#status = status;
    this.#logIn = logIn;
  }

  /**
   * Create a button for an action, given its `title`, its `effect`, the `name` to type, and a `run` callback. It may have:
   * - `subject`, the member that it concerns;
   * - `reason`, the label of a text field whose value is passed to `run`;
   * - `signed`, the alternative commands if there is an operator key, each as [introduction, command];
   * - `next`, the step that must follow it, in the same form;
   * - `hasResult`, if `run` resolves to lines that the user must see, each as children for `make`.
   */
  offer(change) {
    const open = () => (change.signed && this.#status.hasOperatorKey ? this.#showCommands(change) : this.#ask(change));
    return make("button", { class: "offer", "data-key": `${change.title} ${change.name}`, onclick: open }, `${change.title}…`);
  }

  #show(title, ...children) {
    this.#dialog.replaceChildren(make("div", {}, make("h2", { id: "change-title" }, title), ...children));
    if (!this.#dialog.open) this.#dialog.showModal();
    this.#dialog.querySelector("input#typed, button").focus();
  }

  #closeButton(label) {
    return make("button", { type: "button", onclick: () => this.#dialog.close() }, label);
  }

  #showCommands({ title, effect, signed, next }) {
    this.#show(
      title, make("p", {}, effect),
      make("p", {}, "This cluster requires the operator key's signature, so run this in a terminal:"),
      signed.flatMap(([text, command]) => step([text, `${command} --operator-key operator.key`])), next && step(next),
      make("p", { class: "hint" }, prose("Run commands in the directory that has `operator.key`, with an admin token and the same connection options as `shoal ui`.")),
      this.#closeButton("Close"),
    );
  }

  #ask(change) {
    const { title, effect, name, reason, next, hasResult } = change;
    const typed = make("input", { id: "typed", autocomplete: "off", spellcheck: "false", required: true });
    const why = reason ? make("input", { id: "reason", autocomplete: "off" }) : null;
    const progress = make("p", { role: "status" });
    const failure = make("p", { class: "failed", role: "alert" });
    const confirm = make("button", { disabled: true }, title);
    const cancel = this.#closeButton("Cancel");
    const isShown = () => this.#dialog.open && form.isConnected;
    const setPending = (isPending) => {
      confirm.disabled = typed.disabled = isPending; // prevent a double submit
      progress.textContent = isPending ? SENT : "";
      cancel.textContent = isPending ? "Close" : "Cancel";
    };
    const submit = async (event) => {
      event.preventDefault();
      if (typed.value.trim() !== name) return;
      failure.textContent = "";
      const outcome = this.#run(() => change.run(why?.value ?? ""), setPending, isShown);
      const report = () => this.#report(change, outcome);
      this.#dialog.addEventListener("close", report, { once: true });
      const { error, result } = await outcome;
      if (!isShown()) return;
      this.#dialog.removeEventListener("close", report);
      if (error?.code === "OPERATOR_KEY_REQUIRED") this.#showCommands(change); // the status had not arrived yet
      else if (error) failure.replaceChildren(...prose(describe(error), [name, why?.value ?? ""]));
      else if (hasResult) this.#show(title, make("p", {}, "Done."), resultList(result), this.#closeButton("Close"));
      else if (next) this.#show(title, make("p", {}, "Done."), step(next), this.#closeButton("Close"));
      else this.#dialog.close();
    };
    typed.addEventListener("input", () => { confirm.disabled = typed.value.trim() !== name; });
    const form = make(
      "form", { onsubmit: submit }, make("p", {}, effect),
      why ? [make("label", { for: "reason" }, reason), why] : null,
      make("label", { for: "typed" }, "Type ", make("code", {}, name), " to confirm"), typed, progress, failure, confirm, " ", cancel,
    );
    this.#show(title, form);
  }

  /** Send a request, and again with an admin token if it needs one and the dialog is still open. Return its `result` or `error`. */
  async #run(send, setPending, isShown) {
    const attempt = () => {
      setPending(true);
      return send().then((result) => ({ result }), (error) => ({ error })).finally(() => setPending(false));
    };
    const outcome = await attempt();
    const shouldRetry = outcome.error?.needsToken && isShown() && await this.#logIn("This change requires an admin token.");
    return shouldRetry ? attempt() : outcome;
  }

  /** Show a notice that follows an action to its outcome. */
  async #report({ title, subject, name, next, hasResult }, outcome) {
    const text = make("span", {}, SENT);
    const dismiss = make("button", { onclick: () => notice.remove() }, "Dismiss");
    const notice = make("p", { class: "notice" }, make("b", {}, subject ? `${title} ${subject}` : title), ": ", text, " ", dismiss);
    this.#notices.append(notice);
    const { error, result } = await outcome;
    if (error) text.replaceChildren(...prose(describe(error), [name]));
    else if (hasResult) text.replaceChildren("Done.", resultList(result));
    else text.replaceChildren("Done.", ...(next ? prose(` ${next[0]} \`${next[1]}\``) : []));
  }
}

function describe(error) {
  if (error.needsToken) return "Nothing was changed, because this requires an admin token.";
  return error.status ? error.message : LOST;
}

function resultList(lines) {
  return make("ul", {}, lines.map((line) => make("li", {}, line)));
}

function step([text, command]) {
  return [text ? make("p", {}, prose(text)) : null, make("pre", { class: "command" }, command)];
}
