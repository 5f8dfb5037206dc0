// The steps of a failover, each as long as it took.

import { h, s } from "./dom.js";
import { bytes, count, duration, moment } from "./words.js";

const STEPS = {
  "first-miss": "the master misses its first probe",
  "first-down": "a sentinel marks the master down",
  "odown": "enough sentinels agree",
  "opened": "the failover is committed",
  "chosen": "the replica is chosen",
  "reassigned": "another sentinel takes over",
  "revoked": "the old master stops accepting writes",
  "promoted": "the replica is promoted",
  "switched": "clients are told the new address",
  "closed": "the failover ends",
  "first-write": "the new master receives its first write",
  "demoted": "the old master becomes a replica",
};

const OUTCOMES = {
  "no-good-replica": "no replica could be promoted",
  "replica-timeout": "the chosen replica was not promoted in time",
  "revoke-timeout": "it did not pause, or no replica caught up, in time",
  "master-returned": "the failover was cancelled",
};

/** These may come much later, and would leave no room for the others. */
const AFTERWARDS = ["first-write", "demoted"];

const CAUSES = {
  odown: "the master was down",
  forced: "requested by an operator",
  named: "requested by an operator",
  coordinated: "handed over by the master",
};

function bar(from, to, whole, kind) {
  const percent = (ms) => `${(Math.min(ms / whole, 1) * 98).toFixed(2)}%`;
  return s("svg", { class: "bar", "aria-hidden": "true", height: "14", width: "100%" },
    s("line", { x1: "0", x2: "100%", y1: "7", y2: "7", class: "track" }),
    s("rect", { x: percent(from), width: percent(Math.max(Math.min(to, whole) - from, 0)), y: "2", height: "10", class: kind }),
    s("rect", { x: percent(to), width: "3", y: "0", height: "14", class: `${kind} end` }));
}

function headline(plan) {
  const switched = plan.timeline.find((step) => step.step === "switched");
  const when = plan.started_at === null ? "" : `${moment(plan.started_at)}: `;
  if (plan.outcome === undefined) return `${when}${plan.from} is being replaced${plan.to ? ` by ${plan.to}` : ""}`;
  if (!switched) return `${when}${plan.from} was not replaced: ${OUTCOMES[plan.outcome] ?? plan.outcome}`;
  return `${when}${plan.to} took the place of ${plan.from} in ${duration(switched.offset_ms)}`;
}

function remarks(plan, master) {
  const said = [CAUSES[plan.cause] ?? plan.cause];
  const counted = master.set_aside.find((copy) =>
    copy.failover_epoch === plan.failover_epoch && copy.server === plan.from && copy.writes !== null);
  if (counted) {
    said.push(`exactly ${count(counted.writes, "write")} of the old master discarded`);
  } else if (plan.outcome !== undefined && plan.timeline.some(({ step }) => step === "switched")) {
    const lost = plan.loss_bound_bytes;
    said.push(lost === 0 ? (plan.cause === "odown" ? "no write is known to be lost" : "no write was lost") : lost === null ? "the loss is unknown" : `estimated loss: ${bytes(lost)}, including an allowance for unseen writes`);
  }
  return said.join("; ");
}

/** How a finished failover ended, in one line. */
export const outcome = (plan, master) => `${headline(plan)}; ${remarks(plan, master)}`;

function picture(plan) {
  const whole = Math.max(...plan.timeline.filter(({ step }) => !AFTERWARDS.includes(step)).map((step) => step.offset_ms), 1);
  let before = 0;
  const rows = plan.timeline.map(({ step, offset_ms }) => {
    const kind = ["switched", "closed", ...AFTERWARDS].includes(step) ? "done" : "doing";
    const row = h("li", null,
      h("span", { class: "step" }, STEPS[step] ?? step), bar(before, offset_ms, whole, kind),
      h("span", { class: "offset" }, `+${duration(offset_ms)}`));
    before = offset_ms;
    return row;
  });
  return h("ol", { class: "timeline" }, rows);
}

/** The writes that were copied before their server was overwritten, or could not be; latest first. */
function setAside(master) {
  return master.set_aside.length > 0 && h("ul", { class: "earlier", "aria-label": "Writes set aside" },
    master.set_aside.slice(-4).reverse().map((copy) => h("li", null, `${moment(copy.at)}: ${copy.server} ${copy.summary}`)));
}

/** The failover that is under way, else the last one; those before it in a line each. */
export function timeline(master) {
  const [latest, ...earlier] = master.plan ? [master.plan, ...master.history] : master.history;
  if (!latest) return [h("p", { class: "quiet" }, "No failover yet."), setAside(master)];
  return [
    h("p", { class: "headline" }, headline(latest)),
    picture(latest),
    h("p", { class: "quiet" }, `Failover ${latest.failover_epoch}: ${remarks(latest, master)}.`),
    setAside(master),
    earlier.length > 0 && h("ul", { class: "earlier", "aria-label": "Earlier failovers" },
      earlier.slice(0, 4).map((plan) => h("li", null, outcome(plan, master)))),
  ];
}
