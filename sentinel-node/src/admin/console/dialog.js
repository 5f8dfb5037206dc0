// The one dialog, and the message at the bottom of the page.

import { byId, h, update } from "./dom.js";

const SAID_MS = 8000;

/** The dialog that is open. */
let current = null;

/** A passing message, or one that stays until it is dismissed. */
export function say(text, stays = false) {
  const message = h("span", null, text);
  byId("said").replaceChildren(message);
  if (stays) byId("said").append(h("button", { type: "button", class: "small", "data-do": "dismiss" }, "Dismiss"));
  else setTimeout(() => message.remove(), SAID_MS);
}

export class Dialog {
  /** Replaces the open dialog. `mayConfirm` says whether the page is current enough for a change. */
  constructor(title, mayConfirm = () => true) {
    Object.assign(this, { title, mayConfirm, body: null, action: null });
    byId("dialog").replaceChildren();
    current = this;
    if (!byId("dialog").open) byId("dialog").showModal();
  }

  get isOpen() {
    return current === this && byId("dialog").open;
  }

  /** `action` is the button that confirms: its `text`, and `run` unless something must be chosen first. */
  show(body, action = null) {
    Object.assign(this, { body, action });
    this.draw();
  }

  draw() {
    if (!this.isOpen) return;
    const { action } = this;
    const button = (what, text, more) => h("button", { type: "button", "data-do": what, "data-key": what, ...more }, text);
    const isBlocked = action !== null && !this.mayConfirm();
    update(byId("dialog"),
      h("h2", { id: "dialog-title" }, this.title), h("div", { class: "body" }, this.body && [this.body].flat().map((node) => node && node.cloneNode(true))),
      isBlocked && h("p", { class: "notice warn", role: "alert" }, "The page is out of date, so this cannot be confirmed now."),
      h("div", { class: "choice" },
        button("close", action ? "Cancel" : "Close"),
        action && button("confirm", action.text, { class: action.kind ?? "danger", disabled: isBlocked || !action.run })));
    if (!byId("dialog").contains(document.activeElement) || document.activeElement === byId("dialog")) {
      byId("dialog").querySelector("input:enabled, [data-do=close]").focus();
    }
  }
}

export const redraw = () => current?.draw();
export const close = () => byId("dialog").close();
/** A radio button was pressed. */
export const choose = (value) => current.choose(value);

export function confirm() {
  if (current.mayConfirm()) current.action?.run?.();
  else current.draw();
}
