// Who follows whom. A server that is down keeps its place.

import { h } from "./dom.js";
import { bytes, duration, evidence, moment } from "./words.js";

/** What the last probe found: a class for its colour, a sign and words. */
function probed(server) {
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

const downtimeOf = (server, master) => master.downtimes.find((downtime) => downtime.server === server.address);

/** The same with its drain and downtime. A server in downtime is expected to be down. */
export function condition(server, master) {
  const { kind, sign, text } = probed(server);
  const work = downtimeOf(server, master);
  const notes = [
    master.draining.includes(server.address) && "draining",
    work && `in downtime until ${moment(work.until)} (${work.by}${work.reason ? `: ${work.reason}` : ""})`,
  ];
  return { kind: work && kind === "bad" ? "warn" : kind, sign, text: [text, ...notes.filter(Boolean)].join("; ") };
}

function row(server, master, { mayAct, isFresh }) {
  const { kind, sign, text } = condition(server, master);
  const button = (what, text, label) => h("button",
    { type: "button", class: "small", "data-do": what, "data-server": server.address, "aria-label": label, disabled: !isFresh }, text);
  return h("div", { class: `server ${kind}` },
    h("span", { class: "sign", "aria-hidden": "true" }, sign),
    h("span", { class: "address" }, server.address),
    h("span", { class: "role" }, server.role === "master" ? "master" : "replica"),
    h("span", { class: "state" }, text),
    mayAct && h("span", { class: "acts" },
      button("downtime", downtimeOf(server, master) ? "End downtime…" : "Downtime…", `Downtime of ${server.address}`),
      server.s_down_ms === null && button("drain", "Drain…", `Drain ${server.address}`)));
}

/** `master` is the answer of GET /v1/masters/{name}. */
export function topology(master, page) {
  const [root, ...replicas] = master.instances;
  const left = new Set(replicas);
  const branch = (followers) => {
    const items = followers.filter((server) => left.delete(server)).map((server) =>
      h("li", { "data-key": server.address }, row(server, master, page),
        branch(replicas.filter((other) => other.follows === server.address))));
    return items.length > 0 && h("ul", null, items);
  };
  const isBelow = (server) => replicas.some((other) => other.address === server.follows);
  const direct = branch(replicas.filter((server) => !isBelow(server)));
  // Those that are left follow each other in a circle.
  return h("ul", { class: "tree" }, h("li", { "data-key": root.address }, row(root, master, page), direct, branch([...left])));
}
