// Tasks: the list, and one task with its output or its diff.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { remarksOn } from "../drafts.js";
import { counted, cut, dollars, duration, isOver, link, shardOf, shortId, taskTitle } from "../format.js";
import { fetched } from "../resource.js";
import { agentName, machineName, may, now, projectName, redraw, state } from "../state.js";
import { action, badge, button, detail, draft, empty, facts, heading, lazy, loading, matching, meta, paged, problem, refusal, search, tabs, tone } from "../widgets.js";
import { aboutTask, banner, explained, remark } from "../wording.js";
import { agentOutput } from "./agent_output.js";
import { applyControls } from "./apply.js";
import { listed, request } from "./inbox.js";
import { outputView } from "./output.js";
import { recipient, sayBox } from "./say.js";
import { newTask } from "./start.js";
import { stopButtons } from "./stop.js";
import { attemptWord, isListed, lastAttempts, stateWord, taskRow } from "./task_row.js";

const TITLE_CHARS = 120;
const diffView = lazy("diff", "diffView", (text) => text);
let withOlder = false;

function about(/** @type {Task} */ task) {
  const { result } = task;
  const endMs = task.ended_at ? Date.parse(task.ended_at) : now();
  return facts({
    "This part": task.parts && `${shardOf(task)}; Older lists the others`,
    Took: task.started_at && duration((endMs - Date.parse(task.started_at)) / 1000),
    "Exit code": task.exit_code != null && String(task.exit_code),
    Cost: dollars(task.cost_usd),
    Result: result && (result.files_changed ? `${counted(result.files_changed, "file")}, +${result.insertions} −${result.deletions}` : "no change"),
    "Sent by": task.requester_name,
    Queue: task.ahead > 0 && `${counted(task.ahead, "task")} ahead`,
    Continues: task.continues && h("a", { href: link("tasks", task.continues) }, shortId(task.continues)),
    Id: shortId(task.task),
  });
}

/** The page's sentence in place of a detail that is meant for a shell. */
function adviceOn(/** @type {Task} */ task) {
  if (!task.detail?.includes("--auto-setup")) return aboutTask(task.reason, machineName(task));
  return [`The task may lack tools or dependencies on ${machineName(task)}.`, may("terminal") && " To install them: New task, Dependencies, Ask again."];
}

function taskDetail(id, shown) {
  const listedTask = state.tasks.find((one) => one.task === id);
  const /** @type {Fetched<Task>} */ { value: task, error } = listedTask ? { value: listedTask } : fetched(path("tasks", id), { maxAgeMs: 10_000 });
  if (!task) return detail({ key: id, title: "Task", close: "#/tasks" }, problem(error) ?? loading());
  const to = recipient("tasks", id, task);
  const title = taskTitle(task);
  const cancelling = action(`cancel ${id}`);
  const cancel = () => confirm("End this task and all its processes?") && cancelling.run(() => post(path("tasks", id, "cancel")));
  const requests = listed().filter(({ item }) => [item.task, item.session].includes(id));
  const top = h("div.tools", badge(stateWord(task), tone(task.state)), meta(machineName(task), projectName(task), agentName(task), attemptWord(task)));
  const hasAgent = task.kind === "agent";
  const hasChanges = task.result?.files_changed > 0 || task.has_earlier_changes;
  const hasDiff = hasChanges || (task.kind === "terminal" && refusal(task, "diff") === "");
  return detail({ key: id, title: cut(title, TITLE_CHARS), close: "#/tasks", top },
    title.length > TITLE_CHARS && h("details", h("summary", "All of it"), h("pre", title)),
    task.state !== "done" && banner({ class: tone(task.state) }, task.detail, adviceOn(task)),
    !isOver(task) && task.unheard_s > 30 && h("p.banner.grey", `${task.name} has not been heard for ${duration(task.unheard_s)}.`),
    task.not_sent?.length > 0 && h("p.banner.amber", `Not sent: ${task.not_sent.map(({ path, why }) => `${path} (${why})`).join(", ")}`),
    remarksOn(id).filter((note) => !note.startsWith("not sent:")).map(remark),
    about(task),
    task.artifacts_in && h("details",
      h("summary", counted(task.result.artifacts.length, "artifact")),
      h("p.hint", `On ${state.status.node.name} in `, h("code", task.artifacts_in)),
      h("pre.command", task.result.artifacts.join("\n"))),
    (hasDiff || hasAgent || !isOver(task)) && h("div.tools",
      (hasDiff || hasAgent) && tabs(
        [hasAgent ? "Conversation" : "Output", link("tasks", id), !["diff", "raw"].includes(shown), "c"],
        hasDiff && ["Diff", link("tasks", id, "diff"), shown === "diff", "d"],
        hasAgent && ["Raw output", link("tasks", id, "raw"), shown === "raw"]),
      stopButtons(task),
      // For any other task, Stop cancels.
      !isOver(task) && (task.job || task.kind === "terminal" || !may("manage")) && may("work") && !refusal(task, "cancel") && button("Cancel task", cancel, { class: "danger", disabled: cancelling.blocked || task.cancel_requested })),
    problem(cancelling.error),
    task.side === "requested" && !task.job && hasChanges && applyControls(id, task.applied_in),
    !may("always") && state.ready.some((work) => work.id === id) && explained(`Apply these changes on ${state.status.node.name}.`, `hivemesh apply ${id.slice(0, 12)}`),
    shown === "diff" ? diffView(to, path("tasks", id, "diff"), `${task.attempt} ${task.state}`) : [
      hasAgent && shown !== "raw" ? agentOutput(task) : outputView(task),
      requests.length > 0 && h("div.requests", requests.map((place) => request(place))),
      task.agent && isOver(task) && sayBox(to),
    ]);
}

export function tasksView(id, part) {
  const /** @type {Fetched<Task[]>} */ older = withOlder ? fetched(`${path("tasks")}?all=1`, { maxAgeMs: 60_000 }) : {};
  const recent = new Set(state.tasks.map((task) => task.task));
  const all = lastAttempts([...state.tasks, ...(older.value ?? []).filter((task) => !recent.has(task.task))]);
  const rows = matching("tasks", withOlder || draft("tasks") ? all : all.filter((task) => isListed(task) || task.task === id), (task) => [taskTitle(task), machineName(task), task.project, projectName(task), task.state, task.task]);
  const none = draft("tasks") ? empty("No task matches", "Try fewer words.") : empty("No tasks yet", "A task is a command or a prompt that runs on one of your machines.");
  return [
    h("div.pane.master",
      heading("Tasks",
        search("tasks", "Search tasks"),
        button("Older", () => ((withOlder = !withOlder), redraw()), { class: "toggle", "aria-pressed": String(withOlder) }),
        may("work") && h("a.button.primary", { href: "#/tasks/new", "data-key": "n" }, "New task")),
      problem(older.error),
      rows.length ? paged("tasks", rows, (shown) => h("ul.panel.list", shown.map((task) => taskRow(task, task.task === id)))) : none),
    id === "new" ? newTask() : id && taskDetail(id, part),
  ];
}
