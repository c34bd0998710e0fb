// A task as a row of a list.

import { h } from "../dom.js";
import { age, counted, cut, dollars, isOver, link, taskTitle, words } from "../format.js";
import { state } from "../state.js";
import { dot, meta, tone } from "../widgets.js";

export const stateWord = (task) => (task.cancel_requested && !isOver(task) ? "cancelling" : words(task.state));

/** A job has dozens of tasks; the finished ones would bury those that the person started. */
export const isListed = (task) => !(task.job && isOver(task));

/** The number of an attempt, if its task has several among `all`. */
export const attemptWord = (task, all = state.tasks) => (task.attempt > 1 || all.some((one) => one.task === task.task && one.attempt > 1)) && `attempt ${task.attempt}`;

export function taskRow(task, chosen, all) {
  const changed = task.result?.files_changed;
  return h("li", { key: `${task.task} ${task.attempt}` },
    h("a.row.task", { href: link("tasks", task.task), "data-row": true, "aria-current": chosen && "true" },
      dot(task.state),
      h("span.what",
        h("span.line", { class: task.prompt || task.job ? "title" : "mono" }, cut(taskTitle(task), 200)),
        meta(attemptWord(task, all), task.name, task.project, task.agent, task.exit_code > 0 && `exit ${task.exit_code}`, changed > 0 && counted(changed, "file"), dollars(task.cost_usd))),
      h("span.toned.number", { class: tone(task.state) }, stateWord(task)),
      h("span.dim.number", age(task.ended_at ?? task.started_at ?? task.created_at))));
}
