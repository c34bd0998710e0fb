// The forms that start a task, a session or a job.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { link } from "../format.js";
import { resource } from "../resource.js";
import { drafts, may, redraw } from "../state.js";
import { action, choice, confirmation, detail, draft, empty, field, form, problem, refusal } from "../widgets.js";

const AGENTS = [["claude", "Claude Code"], ["codex", "Codex"]];
/** Refusals that a yes lifts. Each is asked by itself, and a yes counts only for the one that was shown. */
const QUESTIONS = ["needs_yes", "untracked", "setup"];
const GOES_ALONG = "The repository goes along as it is now, with what is not committed.";
const labelled = (label, control, hint) => h("label", h("span", label), control, hint && h("span.hint", hint));
const given = (fields) => Object.fromEntries(Object.entries(fields).filter(([, value]) => value));
const typed = (name) => draft(name).trim();
const budget = (name) => Number(typed(name)) || typed(name);
const budgetField = (name) => labelled("Budget in dollars", field("input", name, { inputmode: "decimal", placeholder: "such as 5" }));
const workers = () => resource("workers", () => get(path("workers")), { maxAgeMs: 5000 });
const projects = () => resource("projects", () => get(path("projects")), { maxAgeMs: 30_000 });

// A chosen option that is gone stays chosen: work must not go to another machine or tree than the person picked.
function select(name, options) {
  const onchange = (event) => (drafts.set(name, event.target.value), redraw());
  const all = options.some(([value]) => value === draft(name)) ? options : [...options, [draft(name), `${draft(name)} (gone)`]];
  return h("select", { name, value: draft(name), onchange }, all.map(([value, text, disabled]) => h("option", { key: value, value, disabled }, text)));
}

const projectSelect = (none) => select("project", [["", none], ...(projects().value ?? []).map((one) => [one.key, `${one.project} (${one.folder})`])]);

const projectHint = (text) =>
  projects().value?.length === 0 ? "A repository is listed once an agent has worked in it on this machine, or a task was sent from it." : draft("project") && text;

/** A form in the pane beside a list. It posts `body` to `route`, and then opens the address that `linkOf` makes of the reply. */
function startForm({ noun, right, route, body, ready, linkOf }, ...fields) {
  const frame = { key: "new", title: `New ${noun}`, close: `#/${noun}s` };
  if (!may(right)) return detail(frame, empty(`This login may not start ${noun}s`));
  const starting = action(`start ${noun}`);
  const off = starting.blocked || !ready;
  const start = (sent) =>
    starting.run(async () => {
      const started = await post(path(route), sent);
      drafts.delete(`new ${noun}`);
      if (location.hash === `#/${noun}s/new`) location.hash = linkOf(started);
      return started;
    }, sent);
  const { error } = starting;
  const { agreed = [], ...sent } = starting.sent ?? {};
  const asks = QUESTIONS.includes(error?.reason);
  return detail(frame, form("new", () => off || start(body),
    fields,
    problem(workers().error ?? projects().error),
    !asks ? problem(error) : JSON.stringify(sent) === JSON.stringify(body) &&
      confirmation(`start ${error.reason}`, error.message, "Yes, start it anyway", () => start({ ...sent, agreed: [...agreed, error.reason] })),
    h("div.tools", h("button.primary", { "aria-disabled": String(off) }, starting.busy ? "Starting…" : `Start ${noun}`))));
}

export function newTask() {
  const kind = draft("task kind") || "command";
  const text = typed("new task");
  const what = kind === "command" ? { argv: ["sh", "-c", text] } : { prompt: text, agent: kind };
  const body = { node: draft("machine") || "any", ...what, ...given({ project: draft("project"), timeout: typed("task timeout"), budget_usd: kind === "claude" && budget("task budget") }) };
  const machine = (one) => {
    const refused = refusal(one, "run");
    return [one.name, [one.name, one.self && "this machine", !one.mine && `of ${one.owner}`, refused].filter(Boolean).join(", "), Boolean(refused)];
  };
  return startForm({ noun: "task", right: "work", route: "tasks", body, ready: text, linkOf: (task) => link("tasks", task.task) },
    h("div", choice("Kind of task", [["command", "Command"], ...AGENTS], kind, (value) => drafts.set("task kind", value))),
    labelled(kind === "command" ? "Command" : "Prompt",
      field("textarea", "new task", { rows: 4, class: kind === "command" && "mono", spellcheck: String(kind !== "command"), autocapitalize: "off", "data-key": "i" }),
      kind === "command" && "It runs as sh -c."),
    labelled("Machine", select("machine", [["", "Any of my machines"], ...(workers().value ?? []).map(machine)])),
    labelled("Files", projectSelect("None: an empty folder"), projectHint(GOES_ALONG)),
    h("div.two", labelled("Time limit", field("input", "task timeout", { placeholder: "such as 30m" })), kind === "claude" && budgetField("task budget")));
}

export function newSession() {
  const agent = draft("session kind") || "claude";
  const body = given({ agent, node: draft("host"), project: draft("project"), name: typed("session name"), prompt: agent !== "shell" && typed("new session") });
  const others = (workers().value ?? []).filter((one) => one.mine && !one.self);
  return startForm({ noun: "session", right: "terminal", route: "terminals", body, ready: true, linkOf: (one) => link("sessions", one.node, one.terminal, "terminal") },
    h("div", choice("Program", [...AGENTS, ["shell", "Shell"]], agent, (value) => drafts.set("session kind", value))),
    agent !== "shell" && labelled("First prompt", field("textarea", "new session", { rows: 4, placeholder: "optional", "data-key": "i" })),
    labelled("Machine", select("host", [["", "This machine"], ...others.map((one) => [one.name, one.name])])),
    labelled("Folder", projectSelect("The home folder"), projectHint(draft("host") && GOES_ALONG)),
    labelled("Name", field("input", "session name", { placeholder: "optional" })));
}

export function newJob() {
  const body = given({ text: typed("new job"), project: draft("project"), budget_usd: budget("job budget") });
  return startForm({ noun: "job", right: "always", route: "jobs", body, ready: body.text && body.project, linkOf: (job) => link("jobs", job.job) },
    labelled("Goal", field("textarea", "new job", { rows: 4, "data-key": "i" }), "Nothing changes in your repository until you accept the job."),
    labelled("Repository", projectSelect("Choose one"), projectHint()),
    budgetField("job budget"));
}
