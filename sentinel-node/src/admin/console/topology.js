// Who follows whom. A server that is down keeps its place.

import { h } from "./dom.js";
import { bytes, duration, evidence, moment } from "./words.js";

/** How one server is: a class for its colour, a sign and words. */
export function condition(server) {
  if (server.s_down_ms !== null) {
    return { kind: "bad", sign: "✕", text: `DOWN for ${duration(server.s_down_ms)}, ${evidence(server.evidence)}` };
  }
  if (server.evidence !== "alive") return { kind: "warn", sign: "!", text: evidence(server.evidence) };
  if (server.follows === "127.0.0.1:0") return { kind: "warn", sign: "!", text: "up, parked" };
  if (server.syncing) return { kind: "warn", sign: "!", text: "up, synchronising with its master" };
  if (server.link_up === false) return { kind: "warn", sign: "!", text: "up, no link to its master" };
  const behind = server.lag_bytes === null ? "" : `, ${bytes(server.lag_bytes)} behind`;
  return { kind: "good", sign: "✓", text: `up${behind}` };
}

/** The same of one on which somebody works: that it is away is no fault. */
function known(server, downtimes) {
  const seen = condition(server);
  const work = downtimes.find((downtime) => downtime.server === server.address);
  if (!work) return seen;
  const reason = work.reason ? `: ${work.reason}` : "";
  const text = `${seen.text}; in downtime until ${moment(work.until)} (${work.by}${reason})`;
  return { kind: seen.kind === "bad" ? "warn" : seen.kind, sign: seen.sign, text };
}

function row(server, mayAct, downtimes) {
  const { kind, sign, text } = known(server, downtimes);
  const isResting = downtimes.some((downtime) => downtime.server === server.address);
  const button = (what, text, label) => h("button",
    { type: "button", class: "small", "data-do": what, "data-server": server.address, "data-resting": isResting, "aria-label": label }, text);
  return h("div", { class: `server ${kind}` },
    h("span", { class: "sign", "aria-hidden": "true" }, sign),
    h("span", { class: "address" }, server.address),
    h("span", { class: "role" }, server.role === "master" ? "master" : "replica"),
    h("span", { class: "state" }, text),
    mayAct && h("span", { class: "acts" },
      button("downtime", isResting ? "End downtime…" : "Downtime…", `Downtime of ${server.address}`),
      server.s_down_ms === null && button("drain", "Drain…", `Drain ${server.address}`)));
}

/** `instances` and `downtimes` of GET /v1/masters/{name}: the master first. */
export function topology([root, ...replicas], mayAct, downtimes) {
  const left = new Set(replicas);
  const branch = (followers) => {
    const items = followers.filter((server) => left.delete(server)).map((server) =>
      h("li", { "data-key": server.address }, row(server, mayAct, downtimes),
        branch(replicas.filter((other) => other.follows === server.address))));
    return items.length > 0 && h("ul", null, items);
  };
  const isBelow = (server) => replicas.some((other) => other.address === server.follows);
  const direct = branch(replicas.filter((server) => !isBelow(server)));
  // Those that are left follow each other in a circle.
  return h("ul", { class: "tree" }, h("li", { "data-key": root.address }, row(root, mayAct, downtimes), direct, branch([...left])));
}
