// What happens, the latest first.

import { follow, get, path } from "./api.js";
import { byId, h, update } from "./dom.js";
import { clock, payload } from "./words.js";

const KEPT = 200;
/** Between two streams: each ends after a minute. */
const PAUSE_MS = 1000;

let events = [];
let running = null;

const BAD = ["+sdown", "+odown", "+tilt", "+data-held", "+data-parked", "+suspended"];
const GOOD = ["-sdown", "-odown", "-tilt", "+switch-master"];

function kind({ name }) {
  if (BAD.includes(name) || name.startsWith("-failover-abort")) return "bad";
  return GOOD.includes(name) ? "good" : null;
}

function row(event) {
  return h("li", { class: kind(event), "data-key": event.index },
    h("time", { datetime: new Date(event.at).toISOString() }, clock(event.at)),
    h("span", { class: "name" }, event.name), " ",
    h("span", { class: "payload", title: event.payload }, payload(event.name, event.payload)));
}

function show() {
  update(byId("events"), events.length ? h("ol", null, events.map(row)) : h("p", null, "No events yet."));
}

function add(event) {
  if (event.index <= (events[0]?.index ?? 0)) return;
  events = [event, ...events].slice(0, KEPT);
  show();
}

async function run(onEvent, signal) {
  while (!signal.aborted) {
    try {
      if (events.length === 0) {
        events = (await get(path(["events"], { limit: 100 }))).reverse();
        show();
        // Old news are not read out.
        setTimeout(() => byId("events").setAttribute("aria-live", "polite"), PAUSE_MS);
      }
      await follow(events[0]?.index ?? 0, (event) => {
        add(event);
        onEvent(event);
      }, signal);
    } catch {
      // The other requests say what is wrong; this one only tries again.
    }
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}

export function start(onEvent) {
  if (running) return;
  running = new AbortController();
  run(onEvent, running.signal);
}

export function stop() {
  running?.abort();
  running = null;
}
