// Who sees what: each sentinel, and each replica through its link to the master.

import { h } from "./dom.js";
import { count, duration, evidence } from "./words.js";

function cell(kind, text, attributes) {
  const sign = { good: "✓", bad: "✕", warn: "!", none: "" }[kind];
  return h("td", { class: kind, ...attributes }, sign && h("span", { class: "sign", "aria-hidden": "true" }, sign), text);
}

function server(instance) {
  const isDown = instance.s_down_ms !== null;
  const kind = isDown ? "bad" : instance.evidence === "alive" ? "good" : "warn";
  const since = isDown ? ` (${duration(instance.s_down_ms)})` : "";
  return cell(kind, evidence(instance.evidence) + since);
}

function judgement(opinion, member) {
  if (!member.this && !member.connected) return cell("none", "sentinel unreachable");
  if (!opinion) return cell("none", "no report");
  if (opinion.down) return cell("bad", `down: ${evidence(opinion.evidence)}`);
  return cell(opinion.evidence === "alive" ? "good" : "warn", evidence(opinion.evidence));
}

function sentinel(member, master) {
  const opinion = master.opinions.find((one) => one.sentinel === member.myid);
  const [, ...replicas] = master.instances;
  const told = master.sight.find((one) => one.sentinel === member.myid)?.servers ?? [];
  const seen = replicas.map(({ address }) => told.find((one) => one.address === address));
  return h("tr", { "data-key": member.myid },
    h("th", { scope: "row" }, member.address, h("small", null, member.this ? "this sentinel" : "sentinel")),
    judgement(opinion, member), seen.map((one) => (one ? server(one) : cell("none", "–"))));
}

function replica(instance, master) {
  const [root, ...replicas] = master.instances;
  const isUp = instance.s_down_ms === null && instance.evidence === "alive";
  const receives = instance.link_up && instance.follows === root.address;
  return h("tr", { "data-key": instance.address },
    h("th", { scope: "row" }, instance.address, h("small", null, "replica")),
    isUp ? cell(receives ? "good" : "warn", receives ? "receives its writes" : instance.syncing ? "synchronising" : "no link to it") : cell("none", "–"),
    cell("none", "", { colspan: replicas.length }));
}

export function sight(master, sentinels) {
  const [root, ...replicas] = master.instances;
  const heads = [root, ...replicas].map((target) =>
    h("th", { scope: "col" }, target.address, h("small", null, target === root ? "master" : "replica")));
  const caption = `${master.agreeing} of ${count(sentinels.length, "sentinel")} find the master down; `
    + `the quorum is ${master.odown_quorum}`;
  return [
    h("p", { class: "quiet" }, caption),
    h("div", { class: "scroll", role: "region", "aria-label": `Observations of ${master.name}`, tabindex: "0" },
      h("table", { class: "sight" },
        h("thead", null, h("tr", null, h("td", null, "seen from"), heads)),
        h("tbody", null,
          sentinels.map((member) => sentinel(member, master)), replicas.map((one) => replica(one, master))))),
  ];
}
