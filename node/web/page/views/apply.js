// Applying a task's result to the work tree that was sent, and undoing that.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { counted } from "../format.js";
import { readReady } from "../live.js";
import { may, state } from "../state.js";
import { action, button, confirmation, problem } from "../widgets.js";

function outcome({ branch, undone, files, top }) {
  if (branch) return `The result is on the branch ${branch}.`;
  return files && `${undone ? "Undone" : "Applied"}: ${counted(files.length, "file")} in ${top}${undone ? "" : ", not committed"}.`;
}

export function applyControls(task) {
  if (!may("always") || task.side !== "requested" || task.job || !(task.result?.files_changed > 0)) return null;
  const acting = action(`apply ${task.task}`);
  const send = (verb, body) => acting.run(() => post(path("tasks", task.task, verb), body).finally(readReady), body);
  const { result, sent, error, blocked } = acting;
  const isApplied = Boolean(task.applied_in);
  const agreed = () => ({ ...sent, ...(result.asks === "runs_later" ? { yes_executes: true } : { seen: result.tree }) });
  return h("div.parts",
    h("div.tools",
      button(isApplied ? "Undo" : "Apply", () => send("apply", { undo: isApplied }), { key: isApplied, class: !isApplied && "primary", disabled: blocked, "data-key": isApplied ? "u" : "a" }),
      !isApplied && button("Put it on a branch", () => send("apply", { branch: `task-${task.task.slice(0, 8)}` }), { disabled: blocked }),
      state.ready.some((one) => one.id === task.task) && button("Dismiss", () => send("dismiss", {}), { class: "quiet", disabled: blocked }),
      h("span.dim", { role: "status" }, (result && outcome(result)) || (isApplied && `Applied in ${task.applied_in}.`))),
    problem(error?.reason === "conflict" && !isApplied ? { message: error.message, hint: "Put it on a branch, and merge that with git." } : error),
    result?.asks && confirmation(`apply ${task.task} ${result.asks} ${result.tree}`, result.message, `Yes, ${sent.undo ? "undo" : "apply"} it`, () => send("apply", agreed())));
}
