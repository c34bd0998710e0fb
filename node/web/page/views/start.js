// The form that starts a task.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { link } from "../format.js";
import { isArmed } from "../guard.js";
import { resource } from "../resource.js";
import { drafts, may, redraw } from "../state.js";
import { action, button, choice, detail, draft, empty, field, form, problem, refusal } from "../widgets.js";

const KINDS = [["command", "Command"], ["claude", "Claude Code"], ["codex", "Codex"]];
/** Refusals that a yes lifts. Each is asked by itself, and a yes counts only for the one that was shown. */
const QUESTIONS = ["needs_yes", "untracked", "setup"];
const labelled = (label, control, hint) => h("label", h("span", label), control, hint && h("span.hint", hint));

// A chosen option that is gone stays chosen: a task must not go to another machine or tree than the person picked.
function select(name, options) {
  const onchange = (event) => (drafts.set(name, event.target.value), redraw());
  const all = options.some(([value]) => value === draft(name)) ? options : [...options, [draft(name), `${draft(name)} (gone)`]];
  return h("select", { name, value: draft(name), onchange }, all.map(([value, text, disabled]) => h("option", { key: value, value, disabled }, text)));
}

function wanted(kind) {
  const text = draft("new text").trim();
  const what = kind === "command" ? { argv: ["sh", "-c", text] } : { prompt: text, agent: kind };
  const budget = kind === "claude" && draft("new budget").trim();
  const optional = { project: draft("project"), timeout: draft("new timeout").trim(), budget_usd: budget && (Number(budget) || budget) };
  return { node: draft("machine") || "any", ...what, ...Object.fromEntries(Object.entries(optional).filter(([, value]) => value)) };
}

export function newTask() {
  const frame = { key: "new", title: "New task", close: "#/tasks" };
  if (!may("work")) return detail(frame, empty("This login may not start tasks"));
  const workers = resource("workers", () => get(path("workers")), { maxAgeMs: 5000 });
  const projects = resource("projects", () => get(path("projects")), { maxAgeMs: 30_000 });
  const kind = draft("new kind") || "command";
  const starting = action("start");
  const off = starting.blocked || !draft("new text").trim();
  const start = (body) =>
    starting.run(async () => {
      const task = await post(path("tasks"), body);
      drafts.delete("new text");
      if (location.hash === "#/tasks/new") location.hash = link("tasks", task.task);
      return task;
    }, body);
  const machine = (one) => {
    const refused = refusal(one, "run");
    return [one.name, [one.name, one.self && "this machine", !one.mine && `of ${one.owner}`, refused].filter(Boolean).join(", "), Boolean(refused)];
  };
  const needsYes = QUESTIONS.includes(starting.error?.reason);
  const { agreed = [], ...sent } = starting.sent ?? {};
  const guard = `start ${starting.error?.reason}`;
  const agree = () => isArmed(guard) && start({ ...sent, agreed: [...agreed, starting.error.reason] });
  const unchanged = JSON.stringify(sent) === JSON.stringify(wanted(kind));
  return detail(frame, form("new", () => off || start(wanted(kind)),
    h("div", choice("Kind of task", KINDS, kind, (value) => drafts.set("new kind", value))),
    labelled(kind === "command" ? "Command" : "Prompt",
      field("textarea", "new text", { rows: 4, class: kind === "command" && "mono", spellcheck: String(kind !== "command"), autocapitalize: "off", "data-key": "i" }),
      kind === "command" && "It runs as sh -c."),
    labelled("Machine", select("machine", [["", "Any of my machines"], ...(workers.value ?? []).map(machine)])),
    labelled("Files", select("project", [["", "None: an empty folder"], ...(projects.value ?? []).map((one) => [one.key, `${one.project} (${one.folder})`])]),
      "The repository goes along as it is now, with what is not committed."),
    h("div.two",
      labelled("Time limit", field("input", "new timeout", { placeholder: "such as 30m" })),
      kind === "claude" && labelled("Budget in dollars", field("input", "new budget", { inputmode: "decimal", placeholder: "such as 5" }))),
    problem(workers.error ?? projects.error),
    problem(needsYes ? { message: starting.error.message } : starting.error),
    h("div.tools",
      h("button.primary", { "aria-disabled": String(off) }, starting.busy ? "Starting…" : "Start task"),
      needsYes && unchanged && button("Yes, start it anyway", agree, { "data-guard": guard, "aria-disabled": String(!isArmed(guard)) }))));
}
