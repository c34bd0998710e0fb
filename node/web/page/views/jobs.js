// Jobs: the list, and one job with its steps, its plan or its diff. The buttons are the actions that the node lists.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { age, counted, cut, dollars, duration, link, shortId, words } from "../format.js";
import { readReady } from "../live.js";
import { keptAction } from "../presses.js";
import { fetched } from "../resource.js";
import { away, drafts, machineName, may, projectName, state, agentName } from "../state.js";
import { action, badge, button, confirmation, detail, dot, draft, empty, facts, field, form, heading, lazy, listRow, loading, matching, meta, paged, problem, search, tabs, tone, unheard } from "../widgets.js";
import { banner, explained, remark } from "../wording.js";
import { itemsOf, listed, request } from "./inbox.js";
import { problemOrQuestion } from "./question.js";
import { newJob } from "./start.js";

/** Events come only for this machine's jobs, so those of others are asked for again. */
const AGAIN_MS = 3000;
/** These are answered in the gate's own request, below all of its text. */
const OF_GATE = ["approve", "reject", "changes"];
const WITH_REASON = ["retry", "override", "discard"];
const diffView = lazy("diff", "diffView", (text) => text);
let ordered = 0;

const current = (url) => fetched(url, { version: `${state.jobChanges} ${ordered}`, maxAgeMs: document.hidden ? Infinity : AGAIN_MS });
const stateOf = (/** @type {Job} */ job) => (itemsOf(job).length ? "needs_you" : job.stuck ? "stuck" : job.state === "held" || (job.paused && job.state === "running") ? "paused" : job.state);
const colour = (/** @type {Job} */ job) => ({ ready: "blue", stuck: "amber" })[stateOf(job)] ?? tone(stateOf(job));
const progress = (/** @type {Job} */ job) => job.steps.length > 0 && `${job.steps.filter((step) => step.state === "done").length} of ${counted(job.steps.length, "step")}`;

function jobRow(/** @type {Job} */ job, chosen) {
  return listRow("task", job.job, link("jobs", job.job), chosen,
    h("span.dot", { class: colour(job), "aria-hidden": true }),
    h("span.what", h("span.line.title", job.title), meta(machineName(job), projectName(job), progress(job), dollars(job.cost_usd))),
    h("span.toned.number", { class: colour(job) }, words(stateOf(job))),
    h("span.dim.number", age(job.created)));
}

/** The outcome of Accept: its warnings, its question or its refusal. */
function accepted({ error, result, sent }, send) {
  if (error) return problemOrQuestion({ error, sent: sent.body }, (answers) => send("accept", { ...sent.body, answers }));
  const warnings = [
    ...(result.untested ?? []).map((one) => `Untested: ${one}`),
    ...(result.left_out ?? []).map((one) => `Left out: ${one}`),
    ...(result.open_prs ?? []).map((one) => `This pull request stays open: ${one}`),
    result.skipped_hooks?.length > 0 && `Your git hooks did not run: ${result.skipped_hooks.join(", ")}`,
    result.warning && `Warning: ${result.warning}`,
    result.unsigned && "The new commits are not signed, although commit.gpgsign is set.",
  ];
  return [warnings.filter(Boolean).map((text) => banner({ class: "amber" }, text)), result.next?.length > 0 && h("pre.command", result.next.join("\n"))];
}

/** The change with which an agent fitted the job to a branch that had moved. Accept names the commit that is shown. */
function updateChange(/** @type {Job} */ job) {
  if (!["ready", "failed"].includes(job.state) || !job.update?.files.length) return null;
  return diffView({ name: `jobs ${job.job} ${job.update.step}`, refused: null }, `${path("jobs", job.job, "diff")}?step=${encodeURIComponent(job.update.step)}`);
}

function controls(/** @type {Job} */ job, /** @type {Step} */ step) {
  const name = `job ${job.job} ${step?.step ?? ""}`;
  const acting = action(name);
  const offered = (step ?? job).actions.filter((one) => !one.refused && !OF_GATE.includes(one.do) && may(one.do === "cancel" ? "work" : "always"));
  const box = `say ${name}`;
  const text = draft(box).trim();
  function done() {
    ordered += 1;
    readReady();
    drafts.delete(box);
  }
  const telling = keptAction(box, done);
  const blocked = acting.blocked || telling.blocked;
  const send = (verb, body) => acting.run(() => post(path("jobs", job.job, verb), body).then((found) => (done(), found)), { verb, body });
  const press = (/** @type {Action} */ one) => {
    const target = one.do === "accept" ? `merge this job${job.base.branch ? ` into ${job.base.branch}` : ""}` : step ? `step ${step.step}` : "this job";
    if (one.needs !== "text" && !confirm(`${one.label}: ${target}?`)) return;
    const body = { step: step?.step, text: text || undefined, ...(["back", "rethink"].includes(one.do) && { digest: job.gate?.digest }) };
    if (one.needs === "text") telling.press(path("jobs", job.job, one.do), body);
    else send(one.do, one.do === "accept" ? { updated: job.line } : body);
  };
  const kinds = { accept: "primary", cancel: "danger", discard: "danger" };
  return [
    offered.some((one) => one.needs === "text" || WITH_REASON.includes(one.do)) &&
      field("textarea", box, { rows: 1, readonly: telling.busy, placeholder: "Your words or reason", "data-key": "i", "aria-label": `Your words or reason for ${step ? `step ${step.step}` : "the job"}` }),
    offered.length > 0 && h("div.tools",
      offered.map((one) => button(one.label, () => press(one), { key: one.do, class: kinds[one.do], "data-key": { pause: "Z", resume: "C" }[one.do], disabled: blocked || (one.needs === "text" && !text) }))),
    !step && job.state === "ready" && job.deliver !== "pr" && !may("always") && explained("Accept it on the machine where you started it.", `hivemesh job accept ${job.job.slice(0, 12)}`),
    acting.busy && !step && job.state === "ready" && job.base.moved && h("p.dim", "The branch has moved, so a merge is checked first."),
    telling.result?.at_next_call === false && step?.stage === "write" && h("p.banner.amber", "Its agent cannot take this now, so the message waits. Cancel stops the step."),
    acting.sent?.verb === "accept" ? accepted(acting, send) : problem(acting.error),
    telling.failure,
  ];
}

/** The box for the check of a repository's first job, or for its setup if that has failed. The command is tried before it is stored. */
function commandForm(/** @type {Job} */ job) {
  const key = job.profile_wait?.takes;
  if (!key) return null;
  if (!may("terminal") || job.node !== state.status.node.id) return h("p.hint", `You can enter its ${key} command in the dashboard on ${machineName(job)}.`);
  const name = `new ${key} ${job.job}`;
  const { run, result, error, sent, busy, blocked } = action(name);
  const text = draft(name).trim();
  const send = (body) => run(() => post(path("jobs", job.job, "command"), body).finally(() => (ordered += 1)), body);
  const off = blocked || !text;
  const failed = result && !result.stored && sent.text === text && result.checked;
  const where = failed && (failed.failed_on.length > 0 ? `It failed on ${failed.failed_on.join(", ")}` : "No machine has run it");
  return form("parts", () => off || send({ key, text }),
    h("label",
      h("p", key === "check" ? "Command that tests this repository" : "Command that installs its dependencies"),
      field("textarea.mono", name, { rows: 1, name: key, placeholder: key === "check" ? "such as make test" : "such as npm ci", autocapitalize: "off", spellcheck: "false" })),
    h("div.tools", h("button", { "aria-disabled": String(off) }, busy ? "Trying it…" : `Use this ${key}`), h("span.dim", "It runs on your machines now, and in later jobs.")),
    problem(error),
    failed && [
      confirmation(name, `${where}, so it was not stored.`, "Use it anyway", () => send({ key, text, anyway: true })),
      remark(failed.diagnosis),
      failed.tail && h("pre.command", failed.tail),
    ]);
}

function stepDetail(/** @type {Job} */ job, /** @type {Step} */ step) {
  const check = (/** @type {Check} */ one) => h("li",
    h("span.toned", { class: one.verdict === "pass" ? "green" : "red" }, one.flaky ? "flaky" : one.tolerated ? "tolerated" : one.verdict), ` try ${one.attempt}, ${words(one.kind)} `, h("code", cut(one.text, 200)),
    one.reasons.map((reason) => h("pre.command", reason)));
  const finding = (/** @type {ReviewFinding} */ one) => h("li", h("b", one.weight), " ", h("code", [one.file || one.about, one.line].filter(Boolean).join(":")), h("p.words", one.text));
  return h("div.inside",
    banner({ class: tone(step.state) }, step.reason),
    facts({
      Agent: [agentName(step), step.model, step.effort].filter(Boolean).join(" "),
      Size: step.size,
      Risk: step.risk,
      After: step.after.join(", "),
      Owns: step.owns?.join(", "),
      Covers: step.covers.join(", "),
      Cost: dollars(step.cost_usd),
      Lessons: step.lessons.join(", "),
      Task: step.task && (job.node === state.status.node.id ? h("a", { href: link("tasks", step.task) }, "Watch it") : shortId(step.task)),
    }),
    h("pre.command.prose", step.brief),
    step.checks.length + step.findings.length > 0 && h("ul.verdicts", step.checks.map(check), step.findings.map(finding)),
    step.message && h("details", h("summary", "Its last words"), h("pre.command.prose", step.message)),
    controls(job, step));
}

function steps(/** @type {Job} */ job, chosen) {
  const stages = [...new Set(job.steps.map((step) => step.plan_stage))].sort((a, b) => a - b);
  const row = (/** @type {Step} */ step) => h("li", { key: step.step },
    h("a.row.step", { href: step.step === chosen ? link("jobs", job.job) : link("jobs", job.job, "step", step.step), "data-row": true, "aria-current": step.step === chosen && "true" },
      dot(step.state),
      h("span.what", h("span.line.title", step.title), meta(step.step, machineName(step), step.attempt > 1 && `try ${step.attempt}`, step.flaky && "flaky")),
      h("span.toned.number", { class: tone(step.state) }, words((step.state === "checking" && step.stage) || step.state))),
    step.step === chosen && stepDetail(job, step));
  const group = (stage) => h("section", { key: stage },
    stages.length > 1 && h("h3.group", `Stage ${stage}`),
    h("ul.steps", job.steps.filter((step) => step.plan_stage === stage).map(row)));
  const lines = (title, texts) => texts.length > 0 && h("details", h("summary", title), h("pre.command", texts.join("\n")));
  return [
    stages.length > 0 && h("div.panel.list", stages.map(group)),
    lines(`The lead handled ${job.handled.length}`, job.handled.map((one) => `${one.what}: ${one.why}`)),
    lines("Log", job.log.map((one) => [one.step, one.text].filter(Boolean).join(": "))),
  ];
}

function plan(/** @type {Job} */ job) {
  const url = path("jobs", job.job, "documents", job.gate?.kind === "spec" ? "spec" : "plan");
  const { value, error } = fetched(url, { version: `${job.gate?.digest} ${job.steps.length} ${job.round}`, maxAgeMs: 30_000 });
  return problem(error) ?? (value ? h("pre.command", value.text) : loading());
}

// An address is written out, since the page has no links that lead elsewhere.
function pullRequests(/** @type {Job} */ job) {
  const { value, error } = current(path("jobs", job.job, "prs"));
  const opened = value?.prs.filter((one) => one.url).map((one) => h("p", h("code", one.url), ` ${one.state}`));
  return problem(error) ?? (opened?.length === 0 ? "none yet" : opened);
}

function jobDetail(id, part, chosen) {
  const /** @type {Fetched<Job>} */ { value: job, error } = current(path("jobs", id));
  if (!job) return detail({ key: id, title: "Job", close: "#/jobs" }, problem(error) ?? loading());
  const requests = listed().filter(({ item }) => itemsOf(job).includes(item.id));
  const top = h("div.tools", badge(stateOf(job), colour(job)), meta(machineName(job), projectName(job), shortId(job.job)));
  const shown = ["plan", "diff"].includes(part) ? part : "steps";
  const tab = (label, name, key) => [label, name === "steps" ? link("jobs", id) : link("jobs", id, name), shown === name, key];
  return detail({ key: id, title: job.title, close: "#/jobs", top },
    problem(error),
    job.text !== job.title && job.planned && h("details", h("summary", "The goal"), h("pre.command.prose", job.text)),
    !requests.length && banner({ class: colour(job) }, job.reason, job.cause),
    action("start job").result?.job === job.job && action("start job").result.notes?.map(remark),
    job.untrusted && h("p.banner.amber", `Untrusted text was read: ${job.untrusted.source}`),
    facts({
      Done: progress(job),
      Left: job.left_s != null && `about ${duration(job.left_s)}`,
      Cost: [job.cost_usd == null && job.tokens ? "unknown" : dollars(job.cost_usd ?? (job.budget_usd && 0)), dollars(job.budget_usd)].filter(Boolean).join(" of "),
      Base: `${job.base.branch ?? shortId(job.base.commit)}${job.base.moved && job.state !== "accepted" ? ", which has moved" : ""}`,
      Round: job.round > 1 && String(job.round),
      "Pull requests": job.deliver === "pr" && pullRequests(job),
    }),
    requests.length > 0 && h("div.requests", requests.map((place) => request(place))),
    commandForm(job),
    job.answering ? h("p.dim", "The lead is answering.") : job.reply && h("details", { open: true }, h("summary", "Lead’s message"), h("pre.command.prose", job.reply)),
    job.cautions?.length > 0 && h("pre.command", job.cautions.join("\n")),
    updateChange(job),
    controls(job),
    h("div.tools", tabs(tab("Steps", "steps", "c"), tab("Plan", "plan", "p"), tab("Diff", "diff", "d"))),
    shown === "diff" ? diffView({ name: `jobs ${id}`, refused: null }, path("jobs", id, "diff"), `${job.state} ${progress(job)}`) : h("div.parts", shown === "plan" ? plan(job) : steps(job, chosen)));
}

export function jobsView(id, part, step) {
  const { value, error } = current(path("jobs"));
  const rows = matching("jobs", /** @type {Job[]} */ (value ?? []), (job) => [job.text, job.title, machineName(job), job.project, projectName(job), job.state, job.job]);
  const none = draft("jobs") ? empty("No job matches", "Try fewer words.") : !away().length && empty("No jobs yet", "A job is a goal that agents plan, carry out and review on your machines.");
  return [
    h("div.pane.master",
      heading("Jobs", search("jobs", "Search jobs"), may("always") && h("a.button.primary", { href: "#/jobs/new", "data-key": "n" }, "New job")),
      problem(error),
      unheard(away(), "jobs"),
      rows.length ? paged("jobs", rows, (shown) => h("ul.panel.list", shown.map((job) => jobRow(job, job.job === id)))) : value ? none : !error && loading()),
    id === "new" ? newJob() : id && jobDetail(id, part, step),
  ];
}
