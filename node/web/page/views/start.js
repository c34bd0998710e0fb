// The forms that start a task, a session or a job, or continue a session.

import { path } from "../api.js";
import { h } from "../dom.js";
import { keepRemarks } from "../drafts.js";
import { link, taskTitle } from "../format.js";
import { keptAction } from "../presses.js";
import { fetched } from "../resource.js";
import { drafts, machineName, may, redraw, state } from "../state.js";
import { action, choice, detail, draft, empty, field, form, problem, refusal } from "../widgets.js";
import { details } from "../wording.js";
import { cloneFiles } from "./clone_files.js";
import { problemOrQuestion } from "./question.js";

const agents = (ability) => (state.me?.agents ?? []).filter((one) => one[ability]).map((one) => [one.name, one.title]);
const takesBudget = (agent) => agents("budget").some(([name]) => name === agent);
const OTHER = "other";
const GOES_ALONG = "Uncommitted changes are sent, and ignored files if you have agreed.";
const labelled = (label, control, hint) => h("label", h("span", label), control, hint && h("span.hint", hint));
const given = (fields) => Object.fromEntries(Object.entries(fields).filter(([, value]) => value));
const typed = (name) => draft(name).trim();
const budget = (name) => Number(typed(name));
const budgetField = (name) => labelled("Budget in dollars", field("input", name, { type: "number", min: 0.01, step: "any", placeholder: "such as 5" }));
const /** @type {() => Fetched<WorkerMachine[]>} */ workers = () => fetched(path("workers"), { maxAgeMs: 5000 });
const projects = () => fetched(path("projects"), { maxAgeMs: 5000 });

// A chosen option that is gone stays chosen: work must not go to another machine or tree than the person picked.
function select(name, options, changed) {
  const onchange = (event) => (drafts.set(name, event.target.value), changed?.(), redraw());
  const all = options.some(([value]) => value === draft(name)) ? options : [...options, [draft(name), `${draft(name)} (gone)`]];
  return h("select", { name, value: draft(name), onchange }, all.map(([value, text, disabled]) => h("option", { key: value, value, disabled }, text)));
}

const folderField = () =>
  labelled(`Path on ${state.status.node.name}`, field("input", "folder", { name: "folder", required: true, placeholder: "such as ~/src/shop", autocapitalize: "off", spellcheck: "false" }));

function placeFields(label, none, hint) {
  const known = (projects().value ?? []).map((one) => [one.key, `${one.project} (${one.folder})`]);
  return [
    labelled(label, select("project", [["", none], ...known, [OTHER, "Another repository…", !may("terminal")]]), draft("project") && hint),
    draft("project") === OTHER && folderField(),
  ];
}

const place = (name = "project") => (draft(name) === OTHER ? { folder: typed("folder") } : given({ project: draft(name) }));

/** A form in the pane beside a list. It posts `body` to `route`, and then opens the address that `linkOf` makes of the reply. */
function startForm({ noun, right, route, body, ready, linkOf }, ...fields) {
  const frame = { key: "new", title: `New ${noun}`, close: `#/${noun}s` };
  if (!may(right)) return detail(frame, empty(`This login may not start ${noun}s`));
  function clear(started) {
    keepRemarks(started);
    drafts.delete("branch");
    drafts.delete(`new ${noun}`);
    drafts.delete(`${noun} name`);
  }
  const starting = keptAction(`start ${noun}`, clear, linkOf);
  const off = starting.blocked || !ready;
  const asking = (answers) => route !== "start" && { asks: true, answers };
  const start = (answers) => starting.press(path(route), { ...body, ...asking(answers) }, { body, answers });
  const isQuestion = Boolean(starting.error?.question);
  const isAsked = isQuestion && JSON.stringify(starting.sent.body) === JSON.stringify(body);
  return detail(frame, form("new", () => off || start(),
    fields,
    problem(workers().error ?? projects().error),
    isAsked && problemOrQuestion(starting, start),
    starting.failure,
    !isAsked && h("div.tools", h("button.primary", { "aria-disabled": String(off) }, starting.busy ? "Starting…" : `Start ${noun}`))));
}

/** Open the form of a new task with the words, machine and folder of an earlier one. */
export function startLike(/** @type {Task} */ task, folder) {
  const fields = { "task kind": task.agent ?? "command", "new task": taskTitle(task), machine: machineName(task), project: OTHER, folder };
  for (const [name, text] of Object.entries(fields)) drafts.set(name, text);
  location.hash = link("tasks", "new");
}

export function newTask() {
  const kind = draft("task kind") || "command";
  const text = typed("new task");
  const what = kind === "command" ? { argv: ["sh", "-c", text] } : { prompt: text, agent: kind };
  const body = { node: draft("machine") || "any", ...what, ...place(), ...given({ timeout: typed("task timeout"), budget_usd: takesBudget(kind) && budget("task budget") }) };
  const machine = (/** @type {WorkerMachine} */ one) => {
    const refused = refusal(one, "run");
    return [machineName(one), [machineName(one), one.self && "this machine", !one.mine && `of ${one.owner}`, refused].filter(Boolean).join(", "), Boolean(refused)];
  };
  return startForm({ noun: "task", right: "work", route: "tasks", body, ready: text, linkOf: (task) => link("tasks", task.task) },
    h("div", choice("Kind of task", [["command", "Command"], ...agents("task")], kind, (value) => drafts.set("task kind", value))),
    labelled(kind === "command" ? "Command" : "Prompt",
      field("textarea", "new task", { rows: 4, class: kind === "command" && "mono", spellcheck: String(kind !== "command"), autocapitalize: "off", "data-key": "i" }),
      kind === "command" && "It runs as sh -c."),
    labelled("Machine", select("machine", [["", "Any of my machines"], ...(workers().value ?? []).map(machine)])),
    placeFields("Files", "None: an empty folder", GOES_ALONG),
    Object.values(place()).some(Boolean) && cloneFiles(place()),
    h("div.two", labelled("Time limit", field("input", "task timeout", { placeholder: "such as 30m" })), takesBudget(kind) && budgetField("task budget")));
}

/** The start of the value of a project that the chosen machine has itself. */
const OWN = "own ";
const offerOf = (host) => fetched(`${path("start")}${host && `?node=${encodeURIComponent(host)}`}`, { maxAgeMs: 30_000 });

function chooseHost() {
  drafts.delete("model");
  if (draft("session project").startsWith(OWN)) drafts.delete("session project");
}

/** The folders for a session. Only the dashboard may send a repository of this machine, or name a path. */
function sessionPlaces(offer, host, isShell) {
  const own = (isShell ? [] : (offer?.projects ?? [])).map((one) => [OWN + one.key, `${one.project} (${one.folder})`]);
  if (!may("terminal")) return own;
  const from = (one) => (host ? `A copy of ${one.project} from ${state.status.node.name}` : `${one.project} (${one.folder})`);
  const sent = host || isShell || !offer ? (projects().value ?? []).map((one) => [one.key, from(one)]) : [];
  return isShell ? [["", "The home folder"], ...sent, [OTHER, "Another repository…"]] : [...own, ...sent, ["", "The home folder"], [OTHER, "Another repository…"]];
}

export function newSession() {
  if (!may("start")) {
    const hint = state.me?.kind === "device" && details(`To permit it, run on ${state.status.node.name}: hivemesh dashboard phone set ${state.me.id} --start yes`);
    return detail({ key: "new", title: "New session", close: "#/sessions" }, empty("This login may not start sessions", "Start one on your computer.", hint));
  }
  const host = draft("host");
  const { value: offer, error } = offerOf(host);
  // A machine that does not answer may still have these.
  const known = offer?.agents ?? (error && may("terminal") ? state.me.agents.filter((one) => one.terminal) : []);
  const programs = [...known.map((one) => [one.name, one.title]), ...(may("terminal") ? [["shell", "Shell"]] : [])];
  const agent = programs.some(([name]) => name === draft("session kind")) ? draft("session kind") : (known[0]?.name ?? (offer && programs[0]?.[0]));
  const isShell = agent === "shell";
  const models = known.find((one) => one.name === agent)?.models ?? [];
  const places = sessionPlaces(offer, host, isShell);
  const placeName = isShell ? "shell project" : "session project";
  // The default is chosen once, so that it does not change under the person's hand.
  if (!drafts.has(placeName) && offer?.projects.length && !isShell) drafts.set(placeName, places[0][0]);
  const project = draft(placeName);
  const isOwn = project.startsWith(OWN);
  const takesBranch = project && !offer?.sandbox && (isOwn || !host);
  const prompt = !isShell && typed("new session");
  const where = isOwn ? { project: project.slice(OWN.length) } : place(placeName);
  const body = given({ agent, node: host, name: typed("session name"), prompt, model: models.length && draft("model"), worktree: takesBranch && typed("branch"), ...where });
  const others = (workers().value ?? []).filter((one) => one.mine && !one.self && !refusal(one, "run"));
  const waits = action("start session").busy && state.inbox.some((item) => item.kind === "task" && machineName(item) === host);
  const machine = host || state.status.node.name;
  const copy = isOwn ? offer?.sandbox && "The agent gets a copy without ignored files, in a sandbox." : host && project && `${host} gets a copy of the repository, with what is not committed, and uses its sandbox if it has one.`;
  const lacks = offer && (known.length === 0 ? `${machine} has no agent that can start.` : places.length === 0 && `${machine} has no recent project. Use an agent in one there first.`);
  const linkOf = (one) => link("sessions", one.node, one.terminal, ...(may("terminal") ? ["terminal"] : []));
  return startForm({ noun: "session", right: "start", route: isOwn ? "start" : "terminals", body, ready: agent && (may("terminal") || (isOwn && prompt)), linkOf },
    labelled("Machine", select("host", [["", `${state.status.node.name} (this machine)`], ...others.map((one) => [machineName(one), machineName(one)])], chooseHost)),
    problem(error),
    lacks && h("p.hint", lacks),
    !offer && !error && h("p.hint", { role: "status" }, `Asking ${machine} for its projects and agents…`),
    places.length > 0 && labelled("Project", select(placeName, places), copy),
    project === OTHER && folderField(),
    programs.length > 0 && h("div", choice("Program", programs, agent, (value) => (drafts.set("session kind", value), drafts.delete("model")))),
    !isShell && labelled("First prompt", field("textarea", "new session", { rows: 4, placeholder: may("terminal") ? "optional" : "", "data-key": "i" })),
    models.length > 0 && labelled("Model", select("model", [["", "The usual one"], ...models.map((model) => [model, model])])),
    h("div.two",
      takesBranch && labelled("New work tree", field("input", "branch", { name: "branch", placeholder: "optional branch", autocapitalize: "off", spellcheck: "false" })),
      labelled("Name", field("input", "session name", { name: "name", placeholder: "optional" }))),
    waits && h("p.banner.amber", { role: "status" }, `Waiting for approval on ${host}. Allow it in the inbox there, or on a third machine of yours.`));
}

/** The message box of an ended session: its prompt starts the agent again. */
export function continueBox(/** @type {Session} */ row) {
  if (may("ordinary_only") && !row.sandboxed) return h("p.hint", "Through a relay, a phone continues only sessions in an isolated copy.");
  const name = `continue ${row.session}`;
  const continuing = keptAction(name, () => drafts.delete(name), (one) => link("sessions", one.node, one.terminal));
  const off = continuing.blocked || !typed(name);
  const submit = () => off || continuing.press(path("sessions", row.session, "continue"), { prompt: typed(name) });
  return form("say", submit,
    h("div",
      field("textarea", name, { rows: 1, readonly: continuing.busy, placeholder: "What should it do next?", "aria-label": "Prompt with which the session continues", "data-key": "i" }),
      h("button.primary", { "aria-disabled": String(off) }, continuing.busy ? "Starting…" : "Continue")),
    continuing.failure);
}

export function newJob() {
  const body = given({ text: typed("new job"), ...place(), budget_usd: budget("job budget") });
  return startForm({ noun: "job", right: "always", route: "jobs", body, ready: body.text && draft("project"), linkOf: (job) => link("jobs", job.job) },
    labelled("Goal", field("textarea", "new job", { rows: 4, "data-key": "i" }), "Nothing changes in your repository until you accept the job."),
    placeFields("Repository", "Choose one", "Uncommitted changes are sent, but ignored files are not."),
    budgetField("job budget"));
}
