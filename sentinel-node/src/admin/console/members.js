// The group of sentinels, and how many of them may fail.

import { h } from "./dom.js";
import { count, duration } from "./words.js";

function condition(member) {
  if (member.disk_stalled) return ["bad", "✕", "its disk is full, read-only or has stalled"];
  if (member.this) return ["good", "✓", "this one"];
  if (member.healthy) return ["good", "✓", "up"];
  if (member.last_contact_ms === null) return ["bad", "✕", "never seen"];
  return ["bad", "✕", `unreachable for ${duration(member.last_contact_ms)}`];
}

function row(member) {
  const [kind, sign, text] = condition(member);
  const role = member.raft_leader ? "Raft leader" : member.role;
  return h("li", { class: `server ${kind}`, "data-key": member.myid ?? member.address },
    h("span", { class: "sign", "aria-hidden": "true" }, sign),
    h("span", { class: "address" }, member.address),
    h("span", { class: "role" }, role),
    h("span", { class: "state" }, text));
}

export function members(group, node) {
  const voters = group.members.filter((member) => member.role === "voter").length;
  const spare = group.failures_tolerated;
  const away = group.members.some((member) => !member.healthy && !member.this && !member.disk_stalled);
  const said = !node.has_majority ? ["bad", "The majority is unreachable: no failover is possible"]
    : spare === 0 ? ["warn", `${count(voters, "voter")}, NO failure is tolerated`]
    : ["good", `${count(voters, "voter")}, ${spare}${away ? " more" : ""} may fail`];
  return [
    h("p", { class: `tolerance ${said[0]}` }, said[1]),
    h("ul", { class: "members" }, group.members.map(row)),
    away && node.has_majority && h("p", { class: "quiet" }, "Start the unreachable sentinels. To replace a lost one, start a new sentinel with the same file."),
  ];
}
