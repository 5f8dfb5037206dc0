// Who changed what, the latest first.

import { h } from "./dom.js";
import { moment } from "./words.js";

function row(change) {
  const role = change.role ? ` (${change.role})` : "";
  return h("li", { "data-key": change.index },
    h("time", { datetime: new Date(change.at).toISOString() }, moment(change.at)),
    h("span", { class: "name" }, `${change.by}${role}`), " ",
    h("span", { class: "payload", title: change.what }, change.what));
}

/** The answer of GET /v1/audit: the oldest first. */
export function changes(all) {
  return all.length ? h("ol", null, [...all].reverse().map(row)) : h("p", null, "The audit log is empty.");
}
