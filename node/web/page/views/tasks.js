// Tasks: the list, and one task with its output or its diff.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { remarksOn } from "../drafts.js";
import { counted, cut, dollars, duration, isOver, link, shardOf, shortId, taskTitle } from "../format.js";
import { fetched, refetch } from "../resource.js";
import { agentName, away, machineName, may, now, projectName, redraw, state } from "../state.js";
import { action, badge, button, detail, draft, empty, facts, heading, lazy, loading, matching, meta, paged, problem, refusal, search, tabs, tone } from "../widgets.js";
import { aboutTask, banner, explained, remark } from "../wording.js";
import { agentOutput } from "./agent_output.js";
import { applyControls } from "./apply.js";
import { cloneFiles } from "./clone_files.js";
import { listed, request } from "./inbox.js";
import { outputView } from "./output.js";
import { figuresText, readyRows } from "./ready.js";
import { recipient, sayBox } from "./say.js";
import { newTask, startLike } from "./start.js";
import { stopButtons } from "./stop.js";
import { attemptWord, conversations, isListed, lastAttempts, stateWord, taskRow, waitingResult } from "./task_row.js";

const TITLE_CHARS = 120;
const diffView = lazy("diff", "diffView", (text) => text);
let withOlder = false;

/** The result of a task's whole conversation, and a function that fetches it again; nothing for a task that is not applied from here. */
function outcomeOf(/** @type {Task} */ task) {
  if (task.side !== "requested" || task.job) return {};
  const url = `${path("tasks", task.task)}?outcome=1`;
  const version = JSON.stringify([task.state, task.result, task.applied_in, waitingResult(task.task)]);
  const /** @type {Fetched<Task>} */ { value, error } = fetched(url, { version, maxAgeMs: 5000 });
  // An answer from before the task's end lacks its changes, and Apply would leave them out.
  if (!value || (isOver(task) && !isOver(value))) return { isAwaited: !error };
  const ofTerminal = value.result?.files_changed > 0 ? { task: task.task, applied_in: value.applied_in } : null;
  return { outcome: /** @type {Outcome} */ (value.outcome ?? ofTerminal), refresh: () => refetch(url) };
}

/** Beside Apply stand only the figures of what it would write. */
function resultText(/** @type {Task} */ task, /** @type {Outcome} */ outcome) {
  if (task.side !== "requested" || task.job || task.kind === "terminal") return task.result && (figuresText(task.result) ?? "no change");
  if (outcome?.applied_in) return "applied";
  if (outcome?.task) return outcome.files_changed === 0 ? "nothing left to apply" : figuresText(outcome);
  return outcome && task.result && "no change";
}

function turnLinks(id, /** @type {TaskTurn[]} */ turns) {
  const one = (/** @type {TaskTurn} */ turn) => h("li", turn.task === id ? cut(turn.title, TITLE_CHARS) : h("a", { href: link("tasks", turn.task) }, cut(turn.title, TITLE_CHARS)));
  return h("details.turns", h("summary", `Turn ${turns.findIndex((turn) => turn.task === id) + 1} of ${turns.length}`), h("ol.offered", turns.map(one)));
}

function about(/** @type {Task} */ task, /** @type {Outcome} */ outcome) {
  const next = outcome?.turns?.[outcome.turns.findIndex((turn) => turn.task === task.task) + 1];
  const endMs = task.ended_at ? Date.parse(task.ended_at) : now();
  return facts({
    "This part": task.parts && `${shardOf(task)}; Older lists the others`,
    Took: task.started_at && duration((endMs - Date.parse(task.started_at)) / 1000),
    "Exit code": task.exit_code != null && String(task.exit_code),
    Cost: dollars(task.cost_usd),
    Result: resultText(task, outcome),
    "Sent by": task.requester_name,
    Queue: task.ahead > 0 && `${counted(task.ahead, "task")} ahead`,
    Continues: task.continues && h("a", { href: link("tasks", task.continues) }, shortId(task.continues)),
    "Continued by": next && h("a", { href: link("tasks", next.task) }, shortId(next.task)),
    Id: shortId(task.task),
  });
}

function silence(/** @type {Task} */ task) {
  if (task.unheard_s > 30) return h("p.banner.grey", `${task.name} has not been heard for ${duration(task.unheard_s)}.`);
  return away().includes(task.name) && h("p.banner.grey", `${task.name} is asleep or offline.${task.state === "queued" ? " The task waits for it." : ""}`);
}

/** The ways on after a failure: other answers about the files, and a new task like this one. */
function waysOn(/** @type {Task} */ task, /** @type {Outcome} */ outcome) {
  if (!["failed", "refused", "timed_out", "lost"].includes(task.state) || !outcome?.folder || !may("terminal")) return null;
  return [
    cloneFiles({ folder: outcome.folder }, task.not_sent?.length > 0),
    !task.continues && !task.parts && h("div.tools", button("Run again…", () => startLike(task, outcome.folder))),
  ];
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
  const { outcome, refresh, isAwaited } = outcomeOf(task);
  const hasChanges = Boolean(outcome?.task) || task.result?.files_changed > 0 || task.has_earlier_changes;
  const changed = outcome?.task ?? id;
  // Until the outcome is here, it is not known which turn has the conversation's diff.
  const diff = () => (isAwaited ? loading() : diffView(to, path("tasks", changed, "diff"), `${task.attempt} ${task.state} ${changed}`));
  const hasDiff = hasChanges || (task.kind === "terminal" && refusal(task, "diff") === "");
  return detail({ key: id, title: cut(title, TITLE_CHARS), close: "#/tasks", top },
    title.length > TITLE_CHARS && h("details", h("summary", "All of it"), h("pre", title)),
    task.state !== "done" && banner({ class: tone(task.state) }, task.detail, aboutTask(task.reason, machineName(task))),
    !isOver(task) && silence(task),
    task.not_sent?.length > 0 && h("p.banner.amber", `Not sent: ${task.not_sent.map(({ path, why }) => `${path} (${why})`).join(", ")}`),
    remarksOn(id).filter((note) => !note.startsWith("not sent:")).map(remark),
    waysOn(task, outcome),
    about(task, outcome),
    outcome?.turns?.length > 2 && turnLinks(id, outcome.turns),
    task.artifacts_in && h("details",
      h("summary", counted(task.result.artifact_count, "artifact")),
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
    outcome?.task && applyControls(changed, outcome, refresh),
    !may("always") && outcome?.waits && explained(`Apply these changes on ${state.status.node.name}.`, `hivemesh apply ${changed.slice(0, 12)}`),
    shown === "diff" ? diff() : [
      hasAgent && shown !== "raw" ? agentOutput(task) : outputView(task),
      requests.length > 0 && h("div.requests", requests.map((place) => request(place))),
      task.agent && isOver(task) && sayBox(to),
    ]);
}

/** The rows of the list. A result that waits is among them at any age, and a job's finished tasks only after a search. */
function listRows(id, /** @type {Task[]} */ older) {
  const recent = new Set(state.tasks.map((task) => task.task));
  const all = lastAttempts([...state.tasks, ...older.filter((task) => !recent.has(task.task))]);
  const ofJobs = all.filter((task) => !isListed(task) && (draft("tasks") || task.task === id));
  const words = (/** @type {Task} */ task) => [taskTitle(task), machineName(task), task.project, projectName(task), task.state, task.task, waitingResult(task.task) && "to apply unapplied"];
  const found = matching("tasks", conversations([...all.filter(isListed), ...ofJobs]), (turns) => turns.flatMap(words));
  const known = new Set(all.map((task) => task.task));
  const waiting = state.ready.filter((work) => work.tasks?.every((task) => !known.has(task)));
  return [
    ...readyRows(matching("tasks", waiting, (work) => [work.title, work.name, work.project, work.id, "to apply unapplied"])),
    ...found.map((turns) => taskRow(turns[0], turns.some((turn) => turn.task === id), turns)),
  ];
}

export function tasksView(id, part) {
  const version = state.ready.map((work) => work.id).join();
  const /** @type {Fetched<Task[]>} */ older = withOlder || draft("tasks") ? fetched(`${path("tasks")}?all=1`, { version, maxAgeMs: 60_000 }) : { value: [] };
  const rows = listRows(id, older.value ?? []);
  const none = draft("tasks") ? empty("No task matches", "Try fewer words.") : empty("No tasks yet", "A task is a command or a prompt that runs on one of your machines.");
  return [
    h("div.pane.master",
      heading("Tasks",
        search("tasks", "Search tasks"),
        button("Older", () => ((withOlder = !withOlder), redraw()), { class: "toggle", "aria-pressed": String(withOlder) }),
        may("work") && h("a.button.primary", { href: "#/tasks/new", "data-key": "n" }, "New task")),
      problem(older.error),
      rows.length ? paged("tasks", rows, (shown) => h("ul.panel.list", shown)) : older.value ? none : !older.error && loading()),
    id === "new" ? newTask() : id && taskDetail(id, part),
  ];
}
