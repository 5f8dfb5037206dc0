// The masters, those in trouble first, each with the words of `why` and what to do. One is open and shows its servers.

import { h } from "./dom.js";
import { sight } from "./sight.js";
import { timeline } from "./timeline.js";
import { topology } from "./topology.js";
import { count } from "./words.js";

const WELL = { rank: 0, kind: "good", sign: "✓", text: "healthy" };

/** How a master is, in a word; the highest rank is the worst. */
export function judge(master, why) {
  const bad = (rank, text) => ({ rank, kind: "bad", sign: "✕", text });
  const warn = (rank, text) => ({ rank, kind: "warn", sign: "!", text });
  if (why?.obstacle?.reason === "no-majority") return bad(7, "no majority");
  const sync = why?.durability?.state;
  if (sync === "void" || sync === "held") return bad(6, `sync ${sync}`);
  if (master.downtimes.some((downtime) => downtime.server === master.address)) return warn(1, "downtime");
  if (why?.state === "down" || master.status === "odown") return bad(6, "down");
  if (why?.state === "failing-over") return bad(5, "failing over");
  if (why?.state === "suspect") return warn(4, "suspect");
  if (master.paused) return warn(1, "paused");
  if (sync && sync !== "healthy") return warn(4, `sync ${sync}`);
  if (why?.remarks.length > 0) return warn(4, why.state === "parked" ? "parked" : "needs a decision");
  if (why?.obstacle?.reason === "downtime") return warn(1, "downtime");
  if (why && !why.can_fail_over) return warn(3, "no successor");
  if (master.replicas_attached + master.downtimes.length < master.replicas) return warn(2, "replica unreachable");
  return WELL;
}

/** All masters with their judgements, trouble first. */
export function ranked(status, explained) {
  const whys = new Map(explained.map((why) => [why.master, why]));
  const all = status.masters.map((master) => {
    const why = whys.get(master.name);
    return { master, why, state: judge(master, why) };
  });
  return all.sort((a, b) => b.state.rank - a.state.rank || a.master.name.localeCompare(b.master.name));
}

/** One sentence about all of them. */
export function verdict(all) {
  const ill = all.filter(({ state }) => state.rank > 0);
  if (all.length === 0) return { kind: "warn", text: "No master is monitored" };
  if (ill.length === 0) {
    return { kind: "good", text: all.length === 1 ? `${all[0].master.name} is healthy` : `All ${all.length} masters are healthy` };
  }
  const named = ill.slice(0, 3).map(({ master, state }) => `${master.name}: ${state.text}`).join(", ");
  const more = ill.length > 3 ? `, and ${ill.length - 3} more` : "";
  return { kind: ill[0].state.kind, text: named + more };
}

function orders({ master }) {
  // Without keys one takes the place of the other, and the focus stays.
  const order = (what, text) => h("button", { type: "button", "data-do": what, "data-master": master.name }, text);
  const isHeld = master.paused || master.suspended_for !== null;
  return h("div", { class: "orders", role: "group", "aria-label": `Actions for ${master.name}` },
    order("switchover", "Switch over…"),
    isHeld ? order("resume", "Resume…") : order("pause", "Pause…"));
}

function words(why, state, isOpen, notice) {
  if (!why) return null;
  // The notice at the top of the page has this remedy.
  const remedy = !(notice && why.obstacle?.reason === "no-majority") && why.obstacle?.remedy;
  const given = new Set([remedy]);
  const isNew = (advice) => !given.has(advice) && given.add(advice);
  return [
    h("p", { class: "summary" }, why.summary),
    remedy && h("p", { class: "remedy" }, h("strong", null, "What to do: "), remedy),
    why.remarks.map((remark) => h("p", { class: "remedy" }, `${remark.text}. `,
      isNew(remark.remedy) && [h("strong", null, "What to do: "), remark.remedy])),
    (why.safeguards ?? []).map(({ option, text, remedy }) => remedy
      ? h("p", { class: "remedy" }, `${option} is not in force: ${text}. `, h("strong", null, "What to do: "), remedy)
      : h("p", { class: "summary" }, `${option} is in force: ${text}.`)),
    why.obstacle?.reason === "no-good-replica" && h("ul", { class: "reasons" },
      why.forecast.refused.map(({ replica, text }) => h("li", null, h("span", { class: "address" }, replica), `: ${text}`))),
    isOpen && !remedy && state.text === "replica unreachable" && h("p", { class: "remedy" },
      h("strong", null, "What to do: "), "check the replicas marked below"),
  ];
}

function parts(detail, sentinels, mayAct) {
  if (!detail) return h("p", { class: "quiet" }, "Loading…");
  return [
    h("h4", null, "Servers"), topology(detail.instances, mayAct, detail.downtimes),
    h("h4", null, detail.plan ? "Failover under way" : "Last failover"), timeline(detail),
    h("h4", null, "Observations"), sight(detail, sentinels),
  ];
}

/** `open` is the name of the master whose details are shown, `detail` what is known of it. */
export function masters(all, { open, detail, sentinels, notice, mayAct }) {
  return all.map((one) => {
    const { master, why, state } = one;
    const isOpen = master.name === open;
    const shown = detail?.name === master.name ? detail : null;
    return h("article", { class: `master ${state.kind}`, "data-key": master.name },
      h("h3", null,
        h("button", { type: "button", class: "fold", "data-do": "open", "data-master": master.name, "aria-expanded": String(isOpen) },
          h("span", { class: "badge" }, h("span", { class: "sign", "aria-hidden": "true" }, state.sign), state.text),
          h("span", { class: "name" }, master.name),
          h("span", { class: "address" }, master.address),
          h("span", { class: "followers" }, master.replicas === 0 ? "no replica" : `${master.replicas_attached} of ${count(master.replicas, "replica")}`))),
      (isOpen || state.rank > 0) && words(why, state, isOpen, notice),
      shown && isOpen && mayAct && orders(one),
      isOpen && h("div", { class: "parts" }, parts(shown, sentinels, mayAct)));
  });
}
