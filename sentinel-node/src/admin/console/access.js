// Signing in, and what each role may do.

import { get, path, setToken, token } from "./api.js";
import { Dialog, close } from "./dialog.js";
import { byId, h } from "./dom.js";

const CHANGES = "may switch over, drain, pause and set a downtime";
const RIGHTS = { reader: "may only read", operator: CHANGES, admin: CHANGES };

export const mayAct = (role) => RIGHTS[role] === CHANGES;

/** The corner of the header. `status` is missing until the sentinel has answered. */
export function access(status) {
  const text = status?.role ? `Signed in as ${status.role}, which ${RIGHTS[status.role]}`
    : status && token() ? "This sentinel no longer knows your token" : "";
  return [
    h("span", { class: "role" }, text),
    h("button", { type: "button", "data-do": token() ? "sign-out" : "sign-in", "data-key": "sign" }, token() ? "Sign out" : "Sign in"),
  ];
}

/** Why a token cannot be used, or null if it can. */
async function fault(text) {
  if (!text) return "Enter a token.";
  const odd = text.match(/[^\x20-\x7e]/u)?.[0];
  if (odd) {
    const code = odd.codePointAt(0).toString(16).toUpperCase().padStart(4, "0");
    return `The token contains ${odd} (U+${code}), which no token has. Paste it without quotation marks or formatting.`;
  }
  try {
    if ((await get(path(["status"]), text)).role) return null;
  } catch (error) {
    if (![401, 403].includes(error.status)) return `The token could not be checked: ${error.message}.`;
  }
  const hint = /^(["']|bearer )/i.test(text) ? "Enter the token alone, without quotation marks or 'Bearer'."
    : "Its file needs a line for it, and the hash in that line is not the token.";
  return `This sentinel does not know that token. ${hint}`;
}

export function signIn(signedIn) {
  const dialog = new Dialog("Sign in");
  const show = (problem) => dialog.show([
    h("form", null,
      h("label", { for: "token" }, "Token"),
      h("input", { id: "token", type: "password", autocomplete: "off", spellcheck: "false", "aria-invalid": problem ? "true" : null })),
    problem && h("div", { class: "notice bad", role: "alert" }, problem),
    h("p", { class: "quiet" }, `A reader ${RIGHTS.reader}. An operator or admin ${CHANGES}. `,
      h("code", null, "sentinelctl token operator NAME"), " creates a token. It is kept for this tab only."),
  ], { text: "Sign in", kind: "main", run });
  async function run() {
    const text = byId("token").value.trim();
    const problem = await fault(text);
    if (!dialog.isOpen) return;
    if (problem) return show(problem);
    setToken(text);
    close();
    signedIn();
  }
  show(null);
}

export function signOut() {
  setToken("");
  // What was shown to the token goes with it.
  location.reload();
}
