// Reads everything that the page shows in one round. A round counts as a whole or not at all, so the page has one age.

import { get, path } from "./api.js";

/** Older data is not shown as the present state. */
const FRESH_MS = 6000;
const PAUSE_MS = { least: 1000, most: 2000 };
/** A round takes at most about this share of the time, within the limits above. */
const SHARE = 0.1;
const SHOWN_CHANGES = 20;
const SHOWN_EVENTS = 100;

export const poll = {
  /** The answers of the last complete round, and in `at` when it began. */
  seen: null,
  /** Why the latest round failed. */
  error: null,
};

let wanted = () => null;
let changed = () => {};
let timer = null;
let expiry = null;
let isAsking = false;
let isWanted = false;

export const age = () => Math.abs(Date.now() - poll.seen.at);
export const isFresh = () => poll.seen !== null && poll.error === null && age() < FRESH_MS;

async function details(name) {
  try {
    const [detail, sight] = await Promise.all([get(path(["masters", name])), get(path(["masters", name, "sight"]))]);
    return { ...detail, sight };
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

async function round() {
  const [at, name] = [Date.now(), wanted()];
  const isUnknown = poll.seen?.status.masters.every((master) => master.name !== name);
  const [status, why, members, audit, events, detail] = await Promise.all([
    get(path(["status"])), get(path(["why"])), get(path(["members"])),
    get(path(["audit"], { limit: SHOWN_CHANGES })), get(path(["events"], { limit: SHOWN_EVENTS })),
    name && !isUnknown ? details(name) : null,
  ]);
  // Reading thousands of masters and drawing them must not be one long task.
  await new Promise((resolve) => setTimeout(resolve));
  return { at, status, why, members, audit, events, detail: name === wanted() ? detail : poll.seen?.detail ?? null };
}

/** Adds the details of a master that has just been opened, without waiting for a whole round. */
export async function readOpenMaster() {
  const name = wanted();
  if (!poll.seen?.status.masters.some((master) => master.name === name)) return;
  try {
    const detail = await details(name);
    if (poll.seen && name === wanted()) poll.seen.detail = detail;
  } catch (error) {
    poll.error = error;
  }
  changed();
}

/** Starts a round now, or after the one that is under way. */
export async function refresh() {
  isWanted = isAsking;
  if (isAsking) return;
  clearTimeout(timer);
  isAsking = true;
  const began = performance.now();
  try {
    Object.assign(poll, { seen: await round(), error: null });
    clearTimeout(expiry);
    expiry = setTimeout(changed, FRESH_MS - age() + 50);
  } catch (error) {
    poll.error = error;
    // What was shown to a token goes with it.
    if (error.status === 401) poll.seen = null;
  }
  isAsking = false;
  const pause = Math.min(Math.max((performance.now() - began) / SHARE, PAUSE_MS.least), PAUSE_MS.most);
  // A timer that is set after a request also runs in a hidden tab, where repeating ones run only once a minute.
  if (isWanted || poll.error?.status !== 401) timer = setTimeout(refresh, isWanted ? 0 : pause);
  changed();
}

/** `open` returns the name of the master whose details are wanted. `show` is called when the data arrives or expires. */
export function start(open, show) {
  [wanted, changed] = [open, show];
  document.addEventListener("freeze", () => {
    poll.error = new Error("the browser has suspended this tab");
    show();
  });
  document.addEventListener("visibilitychange", () => {
    show();
    refresh();
  });
  refresh();
}
