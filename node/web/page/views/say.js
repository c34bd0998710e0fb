// Messages to an agent: to a session, or to a finished task, which a new task then continues.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { isPaused, link } from "../format.js";
import { resource } from "../resource.js";
import { drafts, may } from "../state.js";
import { action, draft, field, form, openAfter, problem, refusal } from "../widgets.js";

const AGAIN_MS = 2000;
const STATES = { handed: "The agent has it.", delivered: "Delivered." };

/** Say what has become of a message that `send` has returned. Its machine is asked again while it waits. */
export function outcome(sent) {
  if (sent.state === "queued") {
    const url = `${path("messages", sent.message)}?node=${sent.node}`;
    const { error } = resource(url, async () => Object.assign(sent, await get(url)), { maxAgeMs: AGAIN_MS });
    return error ? `It is not known whether the message still waits: ${error.message}` : `Queued: ${sent.reason?.replace("`hivemesh inbox`", "the inbox") ?? "it waits for the agent"}.`;
  }
  if (sent.state === "dropped") return `The message was dropped: ${sent.reason}.`;
  return STATES[sent.state] ?? "The message no longer waits. The conversation shows whether it has arrived.";
}

/** The agent behind a row of "sessions" or "tasks". `refused` is the reason against a message, "" if there is none, null if it cannot get any. */
export function recipient(kind, id, row) {
  async function send(text) {
    const request = post(path(kind, id, "say"), kind === "sessions" && isPaused(row) ? { text, resume: true } : { text });
    if (kind === "tasks") return openAfter(request, ({ task }) => link("tasks", task)).then(() => "");
    const sent = await request;
    if (sent.state === "dropped") throw new Error(outcome(sent));
    return sent;
  }
  return { name: `${kind} ${id}`, send, refused: may(kind === "tasks" ? "work" : "say") ? refusal(row, "say") : null };
}

export function sayBox(to) {
  const name = `say ${to.name}`;
  const saying = action(name);
  const said = saying.result && outcome(saying.result);
  if (to.refused !== "") return [said, to.refused].map((hint) => hint && h("p.hint", hint));
  const text = draft(name);
  const off = saying.blocked || !text.trim();
  const submit = () => off || saying.run(() => to.send(text).then((sent) => (draft(name) === text && drafts.delete(name), sent)));
  return form("say", submit,
    h("div",
      field("textarea", name, { rows: 1, placeholder: "Write to the agent", "aria-label": "Message to the agent", "data-key": "i" }),
      h("button.primary", { "aria-disabled": String(off) }, "Send")),
    problem(saying.error),
    h("p.hint", { role: "status" }, !text && said));
}
