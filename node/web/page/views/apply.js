// Applying a task's result to the work tree that was sent, and undoing that.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { counted } from "../format.js";
import { readReady } from "../live.js";
import { may, state } from "../state.js";
import { action, button, confirmation, problem } from "../widgets.js";
import { banner } from "../wording.js";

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

/** `appliedIn` is null if the changes are not applied, and undefined for a terminal, whose changes go on. */
export function applyControls(id, appliedIn) {
  if (!may("always")) return null;
  const acting = action(`apply ${id}`);
  const send = (verb, body) => acting.run(() => post(path("tasks", id, verb), body).finally(readReady), { body, appliedIn });
  const { result, sent, error, blocked, busy } = acting;
  // The list of tasks learns of the change only some seconds later.
  const isApplied = result?.files && sent.appliedIn === appliedIn ? !result.undone : Boolean(appliedIn);
  const agreed = () => ({ ...sent.body, ...{ runs_later: { yes_executes: true }, conflict: { markers: true }, needs_yes: { seen: result.tree } }[result.asks] });
  const yes = () => (result.asks === "conflict" ? "Apply with conflict markers" : `Yes, ${sent.body.undo ? "undo" : "apply"} it`);
  const isOpen = appliedIn === undefined;
  return h("div.parts",
    h("div.tools",
      (isOpen || !isApplied) && button("Apply", () => send("apply", { undo: false }), { class: "primary", disabled: blocked, "data-key": "Y" }),
      (isOpen || isApplied) && button("Undo", () => send("apply", { undo: true }), { disabled: blocked, "data-key": "u" }),
      !isApplied && button("Create branch", () => send("apply", { branch: `task-${id.slice(0, 8)}` }), { disabled: blocked }),
      state.ready.some((one) => one.id === id) && button("Dismiss", () => send("dismiss", {}), { class: "quiet", disabled: blocked }),
      h("span.dim", { role: "status" }, busy ? "Working…" : (result && outcome(result)) || (appliedIn && `Applied in ${appliedIn}.`))),
    result?.warning && banner({ class: "amber", role: "alert" }, `Warning: ${result.warning}`, "There is a warning about these changes."),
    result?.notes?.map((note) => h("p.hint", note)),
    result?.conflicts?.length > 0 && h("p.banner.amber", { role: "alert" }, `Resolve the conflicts in ${result.conflicts.join(", ")}.`),
    problem(error?.hint?.startsWith("apply them with") ? { message: error.message } : error),
    result?.asks && confirmation(`apply ${id} ${result.asks} ${result.tree}`, result.message, yes(), () => send("apply", agreed())));
}
