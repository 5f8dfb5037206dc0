// The sentinel's events, the latest first.

import { h } from "./dom.js";
import { moment, payload } from "./words.js";

const BAD = ["+sdown", "+odown", "+tilt", "+data-held", "+data-parked", "+suspended"];
const GOOD = ["-sdown", "-odown", "-tilt", "+switch-master"];

function kind({ name }) {
  if (BAD.includes(name) || name.startsWith("-failover-abort")) return "bad";
  return GOOD.includes(name) ? "good" : null;
}

function row(event) {
  return h("li", { class: kind(event), "data-key": event.index },
    h("time", { datetime: new Date(event.at).toISOString() }, moment(event.at)),
    h("span", { class: "name" }, event.name), " ",
    h("span", { class: "payload", title: event.payload }, payload(event.name, event.payload)));
}

/** The answer of GET /v1/events: the oldest first. */
export function events(all) {
  return all.length ? h("ol", null, [...all].reverse().map(row)) : h("p", null, "No events yet.");
}
