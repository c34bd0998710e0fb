// A task as a row of a list.

import { h } from "../dom.js";
import { age, bytes, counted, cut, dollars, isOver, link, taskTitle, words } from "../format.js";
import { agentName, machineName, projectName } from "../state.js";
import { dot, listRow, meta, tone } from "../widgets.js";

export const stateWord = (/** @type {Task} */ task) => (task.cancel_requested && !isOver(task) ? "cancelling" : words(task.state));

/** A job has dozens of tasks; the finished ones would bury those that the person started. */
export const isListed = (/** @type {Task} */ task) => !(task.job && isOver(task));

/** The last attempt of each task: an id opens no other. */
export function lastAttempts(/** @type {Task[]} */ tasks) {
  const last = new Map();
  for (const { task, attempt } of tasks) last.set(task, Math.max(attempt, last.get(task) ?? 0));
  return tasks.filter(({ task, attempt }) => attempt === last.get(task));
}

export const attemptWord = (/** @type {Task} */ task) => task.attempt > 1 && `attempt ${task.attempt}`;

export function taskRow(/** @type {Task} */ task, chosen) {
  const changed = task.result?.files_changed;
  const left = task.output_deleted ? 0 : task.left?.paths.reduce((sum, path) => sum + path.bytes, 0);
  return listRow("task", `${task.task} ${task.attempt}`, link("tasks", task.task), chosen,
    dot(task.state),
    h("span.what",
      h("span.line", { class: task.prompt || task.job ? "title" : "mono" }, cut(taskTitle(task), 200)),
      meta(attemptWord(task), task.parts?.machines.join(", ") ?? machineName(task), projectName(task), agentName(task), task.exit_code > 0 && `exit ${task.exit_code}`, changed > 0 && counted(changed, "file"), left > 0 && `${bytes(left)} output`, dollars(task.cost_usd))),
    h("span.toned.number", { class: tone(task.state) }, stateWord(task)),
    h("span.dim.number", age(task.ended_at ?? task.started_at ?? task.created_at)));
}
