// Draws the page from the last round of requests, and dispatches what the operator presses.

import { access, mayAct, signIn, signOut } from "./access.js";
import { token } from "./api.js";
import { changes } from "./changes.js";
import * as dialog from "./dialog.js";
import { byId, h, update } from "./dom.js";
import { events } from "./events.js";
import { UNKNOWN, masters, matching, overview, ranked } from "./masters.js";
import { members } from "./members.js";
import * as orders from "./orders.js";
import { age, isFresh, poll, readOpenMaster, refresh, start } from "./poll.js";
import { clock, duration, moment } from "./words.js";

/** Drawing thousands of masters would freeze the page. */
const PAGE_SIZE = 50;

/** The name of the master whose servers are shown. It may be unknown. */
let open = linked();
/** The page has yet to scroll to it. */
let isLinkNew = open !== null;
let limit = PAGE_SIZE;
/** The round that is drawn, and its masters in order. */
let drawn = { seen: null, all: [] };

/** The address ends with "#/NAME" of the open master. */
function linked() {
  const text = location.hash.startsWith("#/") ? location.hash.slice(2) : "";
  try {
    return decodeURIComponent(text) || null;
  } catch {
    return text;
  }
}

function take(seen) {
  const before = new Map(drawn.all.map(({ master }) => [master.name, master.address]));
  const isFirst = drawn.seen === null;
  drawn = { seen, all: seen ? ranked(seen) : [] };
  const [moved, ...more] = drawn.all.map(({ master }) => master).filter(({ name, address }) => before.has(name) && before.get(name) !== address);
  const isBusy = byId("said").querySelector("button") !== null;
  if (moved && !isBusy) dialog.say(more.length ? `${more.length + 1} masters have been replaced` : `${moved.name}: ${moved.address} is the master now`);
  if (isFirst && open === null && drawn.all.length > 0) {
    open = drawn.all[0].master.name;
    readOpenMaster();
  }
}

function trouble() {
  const { error, seen } = poll;
  const enter = h("button", { type: "button", "data-do": "sign-in" }, "Enter a token");
  if (error?.status === 401) {
    return h("div", { class: "notice warn" },
      h("p", null, h("strong", null, token() ? "This sentinel does not know your token" : "This sentinel requires a token")), enter);
  }
  if (isFresh() || !(error || seen)) return null;
  const cause = error?.message ?? "this sentinel answers too slowly";
  return h("div", { class: "notice bad" },
    h("p", null, h("strong", null, seen ? "Out of date: " : "Nothing can be shown: "), `${cause}.`),
    seen && h("p", null, `The data below is from ${moment(seen.at)}, and actions are disabled.`),
    h("p", null, h("strong", null, "What to do: "), error?.remedy ?? "open the console of another sentinel"),
    error?.status === 403 && enter);
}

function remarks({ node }) {
  return [
    node.tilt_ms !== null && h("p", { class: "notice warn" },
      `This sentinel was stalled, and is probing the servers again before it acts (TILT for ${duration(node.tilt_ms)})`),
    node.not_acting && h("p", { class: "notice warn" }, node.not_acting),
  ];
}

function showAge() {
  update(byId("age"), poll.seen && `read ${age() < 1000 ? "0 s" : duration(age() - age() % 1000).replace(".0", "")} ago`);
}

function showMasters() {
  const { seen: { status, detail }, all } = drawn;
  const found = matching(all, byId("filter").value);
  const shown = found.filter(({ master }, index) => index < limit || master.name === open);
  const isUnknown = open !== null && !all.some(({ master }) => master.name === open);
  const page = { open, detail, sentinels: status.sentinels, role: status.role, mayAct: mayAct(status.role), isFresh: isFresh() };
  byId("filter").hidden = all.length < 2 && byId("filter").value === "";
  update(byId("master-list"),
    isUnknown && h("p", { class: "notice warn", role: "alert" }, `This sentinel has no master named ${open}.`),
    masters(shown, page),
    found.length === 0 && all.length > 0 && h("p", { class: "quiet" }, "No master matches the filter."),
    found.length > shown.length && h("button", { type: "button", "data-do": "more", "data-key": "more" }, `Show more (${found.length - shown.length} left)`));
  const fold = isLinkNew && byId("master-list").querySelector("[aria-expanded=true]");
  if (fold) {
    fold.focus({ preventScroll: true });
    if (fold.getBoundingClientRect().top > innerHeight / 2 || fold.getBoundingClientRect().top < 0) fold.scrollIntoView();
  }
  // The page grows when the details arrive, and can then scroll further.
  if (isUnknown || detail?.name === open) isLinkNew = false;
}

function show() {
  const { seen } = poll;
  if (seen !== drawn.seen) take(seen);
  update(byId("trouble"), trouble());
  update(byId("access"), access(seen?.status));
  document.body.classList.toggle("stale", !isFresh());
  byId("columns").hidden = !seen;
  showAge();
  dialog.redraw();
  if (!seen) {
    document.title = "? Sentinel";
    ["here", "verdict", "master-list", "members", "changes", "events"].forEach((id) => update(byId(id)));
    return;
  }
  const { status } = seen;
  const { kind, sign, text } = isFresh() ? overview(drawn.all) : { ...UNKNOWN, text: "The present state is unknown" };
  const here = status.sentinels.find((sentinel) => sentinel.this);
  document.title = `${sign} ${text} (read at ${clock(seen.at)}) – Sentinel`;
  update(byId("here"), `as seen from ${here?.address ?? "this sentinel"}, version ${status.node.version}`);
  update(byId("verdict"), h("p", { class: kind }, text), isFresh() && remarks(status));
  showMasters();
  update(byId("members"), members(seen.members, status.node));
  update(byId("changes"), changes(seen.audit));
  update(byId("events"), events(seen.events));
}

function toggle(name) {
  open = open === name ? null : name;
  history.replaceState(null, "", open ? `#/${encodeURIComponent(open)}` : location.pathname);
  show();
  readOpenMaster();
}

/** An action on the open master, as it is drawn. */
const order = (begin) => ({ server }) => (isFresh() ? begin(drawn.seen.detail, server) : show());

const actions = {
  "open": ({ master: name }) => toggle(name),
  "more": () => {
    limit += PAGE_SIZE;
    showMasters();
  },
  "switchover": order(orders.switchover),
  "pause": order(orders.pause),
  "resume": order(orders.resume),
  "drain": order(orders.drain),
  "downtime": order(orders.downtime),
  "choose": (_, radio) => dialog.choose(radio.value),
  "confirm": dialog.confirm,
  "close": dialog.close,
  "dismiss": () => byId("said").replaceChildren(),
  "sign-in": () => signIn(refresh),
  "sign-out": signOut,
};

document.addEventListener("click", (event) => {
  const pressed = event.target.closest("[data-do]");
  if (pressed) actions[pressed.dataset.do](pressed.dataset, pressed);
});

document.addEventListener("submit", (event) => {
  event.preventDefault();
  dialog.confirm();
});

byId("filter").addEventListener("input", () => {
  limit = PAGE_SIZE;
  showMasters();
});

window.addEventListener("hashchange", () => {
  if (linked() === null) return;
  [open, isLinkNew, byId("filter").value] = [linked(), true, ""];
  show();
  readOpenMaster();
});

setInterval(showAge, 1000);
start(() => open, show);
