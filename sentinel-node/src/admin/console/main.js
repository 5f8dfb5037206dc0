// The page: asks the sentinel every two seconds while somebody looks, at once when something happens, and never else.

import { Refused, get, path, setToken, token } from "./api.js";
import { changes } from "./changes.js";
import { byId, h, update } from "./dom.js";
import * as events from "./events.js";
import { masters, ranked, verdict } from "./masters.js";
import { members } from "./members.js";
import * as orders from "./orders.js";
import { clock, duration } from "./words.js";

const EVERY_MS = 2000;
/** After an event. */
const SOON_MS = 150;
const SHOWN_CHANGES = 20;
/** A sentinel with many masters takes longer to answer: it is asked less often. */
const SHARE = 5;

const seen = { status: null, why: [], members: null, audit: [], detail: null, at: 0 };
/** The master whose servers are shown. */
let open = named();
let isFirst = true;
let failed = null;
let timer = null;
let isAsking = false;
let isWanted = false;

/** The address ends with "#/NAME" of the open master. */
function named() {
  try {
    return location.hash.startsWith("#/") ? decodeURIComponent(location.hash.slice(2)) : null;
  } catch {
    return null;
  }
}

const mayAct = () => ["operator", "admin"].includes(seen.status?.role);

function say(text) {
  update(byId("said"), text);
  setTimeout(() => byId("said").textContent === text && update(byId("said")), 8000);
}

function tellChanges(masters) {
  for (const { name, address } of masters) {
    const before = seen.status?.masters.find((master) => master.name === name);
    if (before && before.address !== address) say(`${name}: ${address} is the master now, replacing ${before.address}`);
  }
}

async function ask() {
  const status = await get(path(["status"]));
  const group = await get(path(["members"]));
  const audit = await get(path(["audit"], { limit: SHOWN_CHANGES }));
  // A sentinel that is too busy to explain still says how things are.
  const why = await get(path(["why"])).catch((error) => (error instanceof Refused && error.status === 504 ? [] : Promise.reject(error)));
  const all = ranked(status, why);
  const isKnown = () => status.masters.some((master) => master.name === open);
  if (isFirst && !isKnown()) open = all[0]?.master.name ?? null;
  isFirst = false;
  const detail = isKnown() ? await get(path(["masters", open])) : null;
  if (detail) detail.sight = await get(path(["masters", detail.name, "sight"])).catch(() => []);
  tellChanges(status.masters);
  Object.assign(seen, { status, why, members: group, audit, detail, at: Date.now() });
}

async function look() {
  clearTimeout(timer);
  if (document.hidden) return;
  isWanted = isAsking;
  if (isAsking) return;
  isAsking = true;
  const began = performance.now();
  try {
    await ask();
    failed = null;
    events.start(soon);
  } catch (error) {
    failed = { error, since: failed?.since ?? (seen.at || Date.now()) };
  }
  isAsking = false;
  show();
  // Without a token there is nothing to ask for again.
  if (failed?.error.status === 401) {
    events.stop();
    return;
  }
  const took = performance.now() - began;
  timer = setTimeout(look, isWanted ? SOON_MS : Math.max(EVERY_MS, took * SHARE));
}

function soon() {
  if (isAsking) isWanted = true;
  else {
    clearTimeout(timer);
    timer = setTimeout(look, SOON_MS);
  }
}

function trouble() {
  if (!failed) return null;
  const { error, since } = failed;
  if (error.status === 401) {
    return h("div", { class: "notice warn" },
      h("p", null, h("strong", null, token() ? "This sentinel does not know your token" : "This sentinel requires a token")),
      h("button", { type: "button", "data-do": "sign-in" }, "Enter a token"));
  }
  if (error instanceof Refused) {
    return h("div", { class: "notice warn" }, h("p", null, h("strong", null, `Not shown: ${error.message}`)), h("p", null, error.remedy),
      error.status === 403 && h("button", { type: "button", "data-do": "sign-in" }, "Enter a token"));
  }
  return h("div", { class: "notice bad" },
    h("p", null, h("strong", null, `This sentinel has not answered since ${clock(since)}`),
      h("span", { "aria-hidden": "true" }, ` (${duration(Date.now() - since)})`)),
    h("p", null, seen.status ? "The data below is from that time. " : "", "Try the console of another sentinel."));
}

function remarks({ node }) {
  return [
    node.tilt_ms !== null && h("p", { class: "notice warn" },
      `This sentinel was stalled, and is probing the servers again before it acts (TILT for ${duration(node.tilt_ms)})`),
    node.not_acting && h("p", { class: "notice warn" }, node.not_acting),
  ];
}

function access() {
  const role = seen.status?.role;
  const text = role ? `Signed in as ${role}` : token() && seen.status ? "This token is not known" : "";
  return [
    h("span", { class: "role" }, text),
    h("button", { type: "button", "data-do": token() ? "sign-out" : "sign-in", "data-key": "sign" }, token() ? "Sign out" : "Sign in"),
  ];
}

function show() {
  update(byId("trouble"), trouble());
  update(byId("access"), access());
  document.body.classList.toggle("stale", failed !== null);
  byId("columns").hidden = !seen.status;
  if (!seen.status) return;
  const { status, why, detail } = seen;
  const all = ranked(status, why);
  const { kind, text } = verdict(all);
  const here = status.sentinels.find((sentinel) => sentinel.this);
  document.title = failed ? "? Sentinel" : `${{ good: "✓", warn: "!", bad: "✕" }[kind]} ${text} – Sentinel`;
  update(byId("here"), `as seen from ${here?.address ?? "this sentinel"}, version ${status.node.version}`);
  update(byId("verdict"), h("p", { class: kind }, text), remarks(status));
  update(byId("master-list"), masters(all, { open, detail, sentinels: status.sentinels, notice: status.node.not_acting, mayAct: mayAct() }));
  update(byId("members"), members(seen.members, status.node));
  update(byId("changes"), changes(seen.audit));
}

function signIn() {
  update(byId("dialog"),
    h("h2", { id: "dialog-title" }, "Sign in"),
    h("form", { id: "token-form" },
      h("label", { for: "token" }, "Token"),
      h("input", { id: "token", type: "password", autocomplete: "off", spellcheck: "false", required: true }),
      h("p", { class: "quiet" }, "It is kept for this tab only. ", h("code", null, "sentinelctl token operator NAME"), " creates one."),
      h("div", { class: "choice" },
        h("button", { type: "button", "data-do": "close" }, "Cancel"), h("button", { type: "submit", class: "main" }, "Sign in"))));
  byId("dialog").showModal();
}

function toggle(name) {
  open = open === name ? null : name;
  history.replaceState(null, "", open ? `#/${encodeURIComponent(open)}` : location.pathname);
  show();
  look();
}

const master = (name) => seen.status.masters.find((one) => one.name === name);

const actions = {
  "open": ({ master: name }) => toggle(name),
  "switchover": () => orders.switchover(seen.detail, say),
  "pause": ({ master: name }) => orders.pause(master(name), say),
  "resume": ({ master: name }) => orders.resume(master(name), say),
  "drain": ({ server }) => orders.drain(server, say),
  "downtime": ({ server, resting }) => orders.downtime(server, resting !== undefined, say),
  "choose": (_, radio) => orders.choose(radio.value),
  "confirm": () => orders.confirm().then(soon),
  "close": () => orders.close(),
  "sign-in": signIn,
  "sign-out": () => {
    setToken("");
    // What was shown to the token goes with it.
    location.reload();
  },
};

document.addEventListener("click", (event) => {
  const pressed = event.target.closest("[data-do]");
  if (pressed) actions[pressed.dataset.do](pressed.dataset, pressed);
});

document.addEventListener("submit", (event) => {
  event.preventDefault();
  setToken(byId("token").value.trim());
  byId("dialog").close();
  look();
});

function attend() {
  if (document.hidden) {
    clearTimeout(timer);
    events.stop();
  } else {
    look();
  }
}

window.addEventListener("hashchange", () => {
  open = named() ?? open;
  look();
});
document.addEventListener("visibilitychange", attend);
attend();
