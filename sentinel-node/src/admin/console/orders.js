// What an operator orders. Each order is first asked for with `dry_run`, where there is one, says in its confirmation whom it concerns,
// and is sent only then.

import { Refused, path, post } from "./api.js";
import { byId, h, update } from "./dom.js";
import { condition } from "./topology.js";

const AGAIN_MS = 1000;

const dialog = () => byId("dialog");

const button = (what, text, more) => h("button", { type: "button", "data-do": what, "data-key": what, ...more }, text);

const failure = (error) => h("div", { class: "notice bad", role: "alert" },
  h("p", null, error.message), error instanceof Refused && h("p", { class: "remedy" }, error.remedy));

/** Shows a dialog; `confirm` is the text of the button that does it, null = there is nothing to confirm. */
function show(title, body, confirm, attributes = {}) {
  update(dialog(),
    h("h2", { id: "dialog-title" }, title), h("div", { class: "body" }, body),
    h("div", { class: "choice" },
      button("close", confirm ? "Cancel" : "Close"), confirm && button("confirm", confirm, { class: "danger", ...attributes })));
  if (!dialog().open) dialog().showModal();
}

let confirmed = null;

/** The button of the dialog was pressed. */
export async function confirm() {
  const order = confirmed;
  confirmed = null;
  await order?.();
}

export function close() {
  confirmed = null;
  dialog().close();
}

/** Sends an order; its refusal is shown in the place of the question. */
async function send(title, request, done) {
  try {
    done(await post(request));
  } catch (error) {
    show(title, failure(error), null);
  }
}

/** Asks of each replica whether it could take over, before one can be chosen. */
export async function switchover(master, say) {
  const title = `Switch ${master.name} over`;
  const [root, ...replicas] = master.instances;
  const failover = (query) => path(["masters", master.name, "failover"], query);
  show(title, h("p", { role: "status" }, "Checking the replicas…"), null);
  const answers = [];
  for (const replica of replicas) {
    const answer = await post(failover({ to: replica.address, dry_run: true })).catch((error) => error);
    answers.push({ replica, refused: answer instanceof Error ? answer : null });
  }
  const options = () => answers.map(({ replica, refused }) => h("label", { class: refused ? "option refused" : "option" },
    h("input", { type: "radio", name: "to", value: replica.address, disabled: refused !== null, "data-do": "choose" }),
    h("span", { class: "address" }, replica.address),
    h("span", { class: "state" }, refused ? refused.message : condition(replica).text)));
  const possible = answers.some(({ refused }) => refused === null);
  const body = (to) => [
    h("fieldset", null, h("legend", null, "New master"), options()),
    h("p", { class: "effect", role: "status" }, !possible ? "No replica can take over now."
      : !to ? `${root.address} is the master now.`
      : `This demotes ${root.address}, and makes ${to} the master. Writes pause until it has caught up.`),
  ];
  const choose = (to) => {
    show(title, body(to), possible && (to ? `Make ${to} the master` : "Choose a replica"), { disabled: !to });
    confirmed = to && (() => send(title, failover({ to }), () => {
      close();
      say(`${master.name}: ${to} is about to replace ${root.address}`);
    }));
  };
  dialog().choose = choose;
  if (dialog().open) choose(null);
}

/** A radio button was pressed. */
export const choose = (to) => dialog().choose(to);

export function pause(master, say) {
  const title = `Pause failover for ${master.name}?`;
  show(title, h("p", null,
    `${master.address} will not be replaced, even if it fails, until you resume. `
    + "Other masters are not affected."), `Pause ${master.name}`);
  confirmed = () => send(title, path(["masters", master.name, "pause"]), () => {
    close();
    say(`${master.name} is paused`);
  });
}

export function resume(master, say) {
  const title = `Resume failover for ${master.name}?`;
  const other = master.suspended_for && `Another sentinel cluster (${master.suspended_for}) manages it: stop that cluster first. `;
  show(title, h("p", null, other, `If ${master.address} is down, it is replaced at once.`), `Resume ${master.name}`);
  confirmed = () => send(title, path(["masters", master.name, "resume"]), () => {
    close();
    say(`Resumed ${master.name}`);
  });
}

const TIMES = [[1800, "30 minutes"], [7200, "2 hours"], [28800, "8 hours"]];

/** Announces work on a server; on one where that is announced, ends it. */
export function downtime(server, isResting, say) {
  const order = (title, seconds, text) => () => send(title, path(["downtime"], { server, seconds }), () => {
    close();
    say(text);
  });
  if (isResting) {
    const title = `End the downtime of ${server}?`;
    show(title, h("p", null, "Alerts, promotion and automatic failover will apply to this server again."), "End the downtime");
    confirmed = order(title, 0, `The downtime of ${server} is over`);
    return;
  }
  const title = `Downtime for ${server}`;
  const options = () => TIMES.map(([seconds, text]) => h("label", { class: "option" },
    h("input", { type: "radio", name: "seconds", value: seconds, "data-do": "choose" }), h("span", null, text)));
  const choose = (seconds) => {
    const [, text] = TIMES.find(([own]) => String(own) === seconds) ?? [];
    show(title, [
      h("fieldset", null, h("legend", null, "How long will it take?"), options()),
      h("p", { class: "effect", role: "status" },
        "During the downtime the server raises no alerts. A replica is not promoted, and a master is not replaced automatically."),
    ], text ? `Set for ${text}` : "Choose a time", { disabled: !text });
    confirmed = text ? order(title, seconds, `${server} is in downtime for ${text}`) : null;
  };
  dialog().choose = choose;
  choose(null);
}

/** Asks what a stop of the server would mean; if it is the master, hands over and waits until it may be stopped. */
export function drain(server, say) {
  const title = `Drain ${server}`;
  const ask = (query) => path(["drain"], { server, ...query });
  const told = (answer) => h("p", { class: answer.may_stop ? "effect good" : "effect", role: "status" }, `${server}: ${answer.text}`);
  send(title, ask({ dry_run: true }), (answer) => {
    const isMaster = answer.state === "hands-over";
    show(title, told(answer), isMaster && `Take the master role from ${server}`);
    confirmed = isMaster ? () => wait() : null;
  });
  const wait = () => send(title, ask({}), (answer) => {
    if (answer.may_stop) say(`${server} may be stopped`);
    if (!dialog().open) return;
    show(title, told(answer), null);
    if (["hands-over", "failing-over"].includes(answer.state)) setTimeout(() => dialog().open && wait(), AGAIN_MS);
  });
}
