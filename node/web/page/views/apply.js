// Applying a task's result to the work tree that was sent, and undoing that.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { counted } from "../format.js";
import { readReady } from "../live.js";
import { may, state } from "../state.js";
import { action, button, problem } from "../widgets.js";
import { banner } from "../wording.js";
import { problemOrQuestion } from "./question.js";

function outcome({ branch, undone, files, top }) {
  if (branch) return `The result is on the branch ${branch}.`;
  return files && `${undone ? "Undone" : "Applied"}: ${counted(files.length, "file")} in ${top}${undone ? "" : ", not committed"}.`;
}

export function branchButton(/** @type {Session} */ row) {
  const { run, result, error, blocked } = action(`branch ${row.terminal}`);
  const send = () => run(() => post(path("terminals", row.terminal, "branch")).finally(readReady));
  const made = result && `It is on the branch ${result.branch} on ${row.apply_on}. ${result.notes.join(" ")}`;
  return [h("div.tools", button("Create branch", send, { disabled: blocked }), h("span.dim", { role: "status" }, made)), problem(error)];
}

/** `current` is the result as the node has it, and `refresh` fetches that again. A terminal has none, since its changes go on. */
export function applyControls(id, /** @type {Outcome} */ current = null, refresh = async () => {}) {
  if (!may("always")) return null;
  const acting = action(`apply ${id}`);
  // The action lasts until the new state is here, so that the old one is never shown beside its reply.
  const send = (verb, body) => acting.run(() => post(path("tasks", id, verb), body).finally(() => (readReady(), refresh().catch(() => {}))), body);
  const { result, sent, error, blocked, busy } = acting;
  const isApplied = Boolean(current?.applied_in);
  const isOutdated = current && result?.files && result.undone === isApplied;
  const waits = current?.waits ?? state.ready.some((one) => one.id === id);
  return h("div.parts",
    h("div.tools",
      !isApplied && button("Apply", () => send("apply", { undo: false }), { class: "primary", disabled: blocked, "data-key": "Y" }),
      (!current || isApplied) && button("Undo", () => send("apply", { undo: true }), { disabled: blocked, "data-key": "u" }),
      !isApplied && button("Create branch", () => send("apply", { branch: `task-${id.slice(0, 8)}` }), { disabled: blocked }),
      waits && button("Dismiss", () => send("dismiss", {}), { class: "quiet", disabled: blocked }),
      h("span.dim", { role: "status" }, busy ? "Working…" : (result && !isOutdated && outcome(result)) || (isApplied && `Applied in ${current.applied_in}.`))),
    result?.warning && banner({ class: "amber", role: "alert" }, `Warning: ${result.warning}`),
    result?.notes?.map((note) => h("p.hint", note)),
    result?.conflicts?.length > 0 && h("p.banner.amber", { role: "alert" }, `Resolve the conflicts in ${result.conflicts.join(", ")}.`),
    error?.hint?.startsWith("apply them with") ? problem({ message: error.message }) : problemOrQuestion(acting, (answers) => send("apply", { ...sent, answers })));
}
