// The list of masters, each with the verdict of `why`. One is open, and shows its servers and failovers.

import { h } from "./dom.js";
import { sight } from "./sight.js";
import { timeline } from "./timeline.js";
import { topology } from "./topology.js";
import { count } from "./words.js";

const LOOKS = {
  critical: { rank: 0, kind: "bad", sign: "✕" },
  warning: { rank: 1, kind: "warn", sign: "!" },
  notice: { rank: 3, kind: "info", sign: "i" },
  ok: { rank: 4, kind: "good", sign: "✓" },
};
/** For old data, and for a master that was added during the round. */
export const UNKNOWN = { rank: 2, kind: "none", sign: "?" };

const natural = new Intl.Collator(undefined, { numeric: true });

/** All masters with their verdicts, the most urgent first. */
export function ranked({ status, why }) {
  const whys = new Map(why.map((one) => [one.master, one]));
  const all = status.masters.map((master) => {
    const why = whys.get(master.name);
    return { master, why, label: why?.verdict.label ?? "not checked yet", look: LOOKS[why?.verdict.severity] ?? UNKNOWN };
  });
  return all.sort((a, b) => a.look.rank - b.look.rank || natural.compare(a.master.name, b.master.name));
}

/** One sentence about all of them. */
export function overview(all) {
  const ill = all.filter(({ look }) => look !== LOOKS.ok);
  if (all.length === 0) return { ...LOOKS.warning, text: "No master is monitored" };
  if (ill.length === 0) {
    return { ...LOOKS.ok, text: all.length === 1 ? `${all[0].master.name} is healthy` : `All ${all.length} masters are healthy` };
  }
  const named = ill.slice(0, 3).map(({ master, label }) => `${master.name}: ${label}`).join(", ");
  return { ...ill[0].look, text: named + (ill.length > 3 ? `, and ${ill.length - 3} more` : "") };
}

/** The masters whose name, address or verdict contains the text. */
export function matching(all, text) {
  const wanted = text.trim().toLowerCase();
  return all.filter(({ master, label }) => [master.name, master.address, label].some((part) => part.toLowerCase().includes(wanted)));
}

function orders(master, { mayAct, isFresh, role }) {
  if (!mayAct) {
    return h("p", { class: "quiet rights" }, role ? `Actions need an operator's token, and yours is a ${role}'s.` : "Sign in as an operator for actions.");
  }
  // Without keys one takes the place of the other, and the focus stays.
  const order = (what, text) => h("button", { type: "button", "data-do": what, disabled: !isFresh }, text);
  return h("div", { class: "orders", role: "group", "aria-label": `Actions for ${master.name}` },
    order("switchover", "Switch over…"),
    master.paused || master.suspended_for !== null ? order("resume", "Resume…") : order("pause", "Pause…"));
}

/** The summary, then each cause and remedy once. A closed master has only those of its verdict. */
function words(why, isOpen) {
  const given = new Set([""]);
  const isNew = (text) => !why.summary.includes(text) && !given.has(text) && given.add(text);
  function advice(cause, remedy) {
    const parts = [isNew(cause) && `${cause}. `, isNew(remedy) && [h("strong", null, "What to do: "), remedy]];
    return parts.some(Boolean) && h("p", { class: "remedy" }, parts);
  }
  const safeguard = ({ option, text, remedy }) => (remedy ? advice(`${option} is not in force: ${text}`, remedy)
    : h("p", { class: "summary quiet" }, `${option} is in force: ${text}.`));
  return [
    h("p", { class: "summary" }, why.summary),
    advice(why.verdict.cause, why.verdict.remedy),
    isOpen && [
      why.obstacle && advice(why.obstacle.text, why.obstacle.remedy),
      why.remarks.map(({ text, remedy }) => advice(text, remedy)),
      why.obstacle?.reason === "no-good-replica" && h("ul", { class: "reasons" },
        why.forecast.refused.map(({ replica, text }) => h("li", null, h("span", { class: "address" }, replica), `: ${text}`))),
      why.safeguards.map(safeguard),
    ],
  ];
}

function parts(detail, page) {
  if (!detail) return h("div", { class: "parts" }, h("p", { class: "quiet" }, "Loading…"));
  return [
    orders(detail, page),
    h("div", { class: "parts" },
      h("h4", null, "Servers"), topology(detail, page),
      h("h4", null, detail.plan ? "Failover under way" : "Last failover"), timeline(detail),
      h("h4", null, "Observations"), sight(detail, page.sentinels)),
  ];
}

function marks({ paused, downtimes, draining }, label) {
  const all = [paused && label !== "paused" && "paused", downtimes.length > 0 && `${downtimes.length} in downtime`, draining.length > 0 && `${draining.length} draining`];
  return all.filter(Boolean).map((text) => h("span", { class: "mark" }, text));
}

/** `page.open` is the name of the master whose details are shown, and `page.detail` what is known of it. */
export function masters(all, page) {
  return all.map(({ master, why, label, look }) => {
    const isOpen = master.name === page.open;
    const { kind, sign } = page.isFresh ? look : UNKNOWN;
    return h("article", { class: `master ${kind}`, "data-key": master.name },
      h("h3", null,
        h("button", { type: "button", class: "fold", "data-do": "open", "data-master": master.name, "aria-expanded": String(isOpen) },
          h("span", { class: "badge" }, h("span", { class: "sign", "aria-hidden": "true" }, sign), page.isFresh ? label : `was ${label}`),
          h("span", { class: "name" }, master.name),
          h("span", { class: "address" }, master.address), marks(master, label),
          h("span", { class: "followers" }, master.replicas === 0 ? "no replica" : `${master.replicas_attached} of ${count(master.replicas, "replica")}`))),
      why && page.isFresh && (isOpen || look !== LOOKS.ok) && words(why, isOpen),
      isOpen && parts(page.detail?.name === master.name ? page.detail : null, page));
  });
}
