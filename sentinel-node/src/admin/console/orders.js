// An operator's actions. Each sends the requests of its command, for the config epoch that its dialog showed, and ends as done,
// refused or unknown.

import { get, isRefusal, path, post } from "./api.js";
import { Dialog, say } from "./dialog.js";
import { h } from "./dom.js";
import { isFresh, refresh } from "./poll.js";
import { outcome } from "./timeline.js";
import { condition } from "./topology.js";

const AGAIN_MS = 300;
/** As long as the command line waits. */
const SWITCHOVER_MS = 30000;
const DRAIN_MS = 60000;

const done = (text) => ({ word: "Done", kind: "good", text });
const refused = (text, remedy) => ({ word: "Refused", kind: "bad", text, remedy });
const unknown = (text) => ({
  word: "Unknown", kind: "warn", text, remedy: "It may have been applied, or may still be. Look at Changes before you repeat it",
});
const failed = (error) => (isRefusal(error) ? refused(error.message, error.remedy) : unknown(error.message));

const status = (text) => h("p", { class: "effect", role: "status" }, text);
const moment = () => new Promise((resolve) => setTimeout(resolve, AGAIN_MS));

/** The button that runs `work`. Its result replaces the question, or goes to the page if the dialog has been closed. */
function action(dialog, text, work) {
  async function run() {
    dialog.show(status("Waiting for the sentinel…"));
    const result = await work().catch(failed);
    dialog.show(h("div", { class: `notice result ${result.kind}`, role: "alert" },
      h("p", null, h("strong", null, `${result.word}: `), result.text), result.remedy && h("p", null, result.remedy)));
    if (!dialog.isOpen) say(`${dialog.title} ${result.word}: ${result.text}`, true);
    refresh();
  }
  return { text, run };
}

const pinned = (master, parts, query) => path(parts, { ...query, config_epoch: master.config_epoch });

/** Waits for the end of the first requested failover after those that `before` lists. */
async function awaitSwitchover(before, to) {
  const last = before.history[0]?.failover_epoch ?? 0;
  for (const until = Date.now() + SWITCHOVER_MS; Date.now() < until; await moment()) {
    const now = await get(path(["masters", before.name])).catch(() => null);
    const plan = now?.history.findLast((closed) => closed.failover_epoch > last && closed.cause === "named");
    if (!plan) continue;
    const hasSwitched = plan.timeline.some(({ step }) => step === "switched");
    return hasSwitched ? done(outcome(plan, now)) : refused(outcome(plan, now), `${now.address} is the master`);
  }
  return unknown(`the switchover to ${to} has not ended within ${SWITCHOVER_MS / 1000} s`);
}

export function switchover(master) {
  const dialog = new Dialog(`Switch ${master.name} over?`, isFresh);
  const [root, ...replicas] = master.instances;
  const failover = (query) => pinned(master, ["masters", master.name, "failover"], query);
  const choices = h("fieldset", null, h("legend", null, "New master"), replicas.map((replica) =>
    h("label", { class: "option" },
      h("input", { type: "radio", name: "to", value: replica.address, "data-do": "choose" }),
      h("span", { class: "address" }, replica.address),
      h("span", { class: "state" }, condition(replica, master).text))));
  const ask = (text, button = { text: "Choose a replica" }) => dialog.show([choices, status(text)], button);
  let chosen = null;
  dialog.choose = async (to) => {
    chosen = to;
    ask(`Checking ${to}…`);
    const answer = await post(failover({ to, dry_run: true })).catch((error) => error);
    if (chosen !== to) return;
    if (answer instanceof Error) return ask(`${to} cannot take over: ${answer.message}.`);
    ask(`${answer.prediction}.`,
      action(dialog, `Make ${to} the master`, async () => {
        const before = await get(path(["masters", master.name])).catch(() => master);
        await post(failover({ to }));
        dialog.show(status(`Switching over to ${to}…`));
        return awaitSwitchover(before, to);
      }));
  };
  ask(replicas.length ? `${root.address} is the master now.` : "It has no replica.");
}

/** A question whose confirmation sends one request. */
function ask(title, question, button, request, result) {
  const dialog = new Dialog(title, isFresh);
  dialog.show(h("p", null, question), action(dialog, button, () => post(request).then(() => done(result))));
}

export function pause(master) {
  const { name, address } = master;
  ask(`Pause failover for ${name}?`, `${address} will not be replaced, even if it fails, until you resume. Other masters are not affected.`,
    `Pause ${name}`, pinned(master, ["masters", name, "pause"]), `${name} is paused`);
}

export function resume(master) {
  const { name, address, suspended_for: other } = master;
  const warning = other ? `Another sentinel cluster (${other}) manages it: stop that cluster first. ` : "";
  ask(`Resume failover for ${name}?`, `${warning}If ${address} is down, it is replaced at once.`,
    `Resume ${name}`, pinned(master, ["masters", name, "resume"]), `${name} is resumed`);
}

const TIMES = { 1800: "30 minutes", 7200: "2 hours", 28800: "8 hours" };

/** Sets a downtime, or ends the one that the server has. */
export function downtime(master, server) {
  const request = (seconds) => pinned(master, ["downtime"], { server, seconds });
  if (master.downtimes.some((downtime) => downtime.server === server)) {
    ask(`End the downtime of ${server}?`, "Alerts, promotion and automatic failover will apply to this server again.",
      "End the downtime", request(0), `the downtime of ${server} is over`);
    return;
  }
  const dialog = new Dialog(`Set a downtime for ${server}?`, isFresh);
  const effect = server === master.address ? "This master is not replaced automatically." : "This replica is not promoted.";
  const body = [
    h("fieldset", null, h("legend", null, "How long will it take?"), Object.entries(TIMES).map(([seconds, text]) =>
      h("label", { class: "option" }, h("input", { type: "radio", name: "seconds", value: seconds, "data-do": "choose" }), h("span", null, text)))),
    status(`During the downtime the server raises no alerts. ${effect}`),
  ];
  dialog.choose = (seconds) => dialog.show(body, action(dialog, `Set for ${TIMES[seconds]}`,
    () => post(request(seconds)).then(() => done(`${server} is in downtime for ${TIMES[seconds]}`))));
  dialog.show(body, { text: "Choose a time" });
}

/** Asks until the server may be stopped. Closing the dialog ends the wait, except for a failover that has begun. */
export function drain(master, server) {
  const dialog = new Dialog(`Drain ${server}?`, isFresh);
  const isMaster = server === master.address;
  async function work() {
    const until = Date.now() + DRAIN_MS;
    for (let answer = await post(pinned(master, ["drain"], { server })); ;) {
      const text = `${server}: ${answer.text}`;
      if (answer.may_stop) return done(`${text}. Do that within a minute, while it is marked as draining`);
      const isSwitching = ["hands-over", "failing-over"].includes(answer.state);
      const isOver = Date.now() > until || answer.state === "only-server" || !(dialog.isOpen || isSwitching);
      if (isOver) return isSwitching ? unknown(text) : refused(text, "Do not stop it");
      dialog.show(status(`Do not stop it yet. ${text}…`));
      await moment();
      // Its own switchover changes the config epoch.
      answer = await post(path(["drain"], { server })).catch((error) => Promise.reject(isSwitching ? new Error(error.message) : error));
    }
  }
  dialog.show(h("p", null, isMaster
    ? "It is the master. If you confirm, it hands over to a replica, and you are told when it may be stopped."
    : "If you confirm, no other drain promotes this replica, the proxies leave it, and you are told when it may be stopped."),
  action(dialog, isMaster ? `Take the master role from ${server}` : `Drain ${server}`, work));
}
