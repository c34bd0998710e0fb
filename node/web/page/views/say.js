// Messages to an agent: to a session, or to a finished task, which a new task then continues.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { link } from "../format.js";
import { drafts, may } from "../state.js";
import { action, draft, field, form, openAfter, problem, refusal } from "../widgets.js";

const STATES = { queued: "Queued: the agent gets it at the end of its turn, or when it is woken.", handed: "The agent has it.", delivered: "Delivered." };

/** The agent behind a row of "sessions" or "tasks". `refused` is the reason against a message, "" if there is none, null if it cannot get any. */
export function recipient(kind, id, row) {
  async function send(text) {
    const request = post(path(kind, id, "say"), { text });
    if (kind === "tasks") return openAfter(request, ({ task }) => link("tasks", task)).then(() => "");
    const sent = await request;
    if (sent.state === "dropped") throw new Error(`The message was dropped: ${sent.reason}`);
    if (sent.state === "queued" && sent.reason) return `Queued: ${sent.reason.replace("`hivemesh inbox`", "the inbox")}.`;
    return STATES[sent.state] ?? sent.state;
  }
  return { name: `${kind} ${id}`, send, refused: may(kind === "tasks" ? "work" : "say") ? refusal(row, "say") : null };
}

export function sayBox(to) {
  if (to.refused !== "") return to.refused && h("p.hint", to.refused);
  const name = `say ${to.name}`;
  const saying = action(name);
  const text = draft(name);
  const off = saying.blocked || !text.trim();
  const submit = () => off || saying.run(() => to.send(text).then((said) => (draft(name) === text && drafts.delete(name), said)));
  return form("say", submit,
    h("div",
      field("textarea", name, { rows: 1, placeholder: "Write to the agent", "aria-label": "Message to the agent", "data-key": "i" }),
      h("button.primary", { "aria-disabled": String(off) }, "Send")),
    problem(saying.error),
    h("p.hint", { role: "status" }, !text && saying.result));
}
