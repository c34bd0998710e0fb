// The inbox: requests in full, and the answers to them.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { age, counted, cut, duration, link, sessionLink, sessionTitle, taskTitle } from "../format.js";
import { isArmed } from "../guard.js";
import { away, drafts, may, now, redraw, state, waitingCount } from "../state.js";
import { action, badge, button, diffLines, dot, draft, empty, field, heading, meta, paged, problem, refusal, unheard } from "../widgets.js";
import { readyRows } from "./ready.js";

const SETTLED_MS = 4000;
const LONG_LINES = 12;
/** The right that a yes needs; for other kinds it is "always". */
const RIGHTS = { permission: "answer", task: "work" };
const USUAL = ["approve", "accept", "ok"];
const VERBS = { proposal: ["Accept", "Reject"], problem: [null, "Dismiss"] };
/** Requests in the order in which they came into sight. One that is over keeps its place for a moment, so that the others do not jump. */
const places = new Map();

const decides = (item) => item.mode === "decision";
const usualOf = (item) => decides(item) && USUAL.find((word) => word === item.options?.[0]);
const takesWords = (item) => item.kind === "question" || decides(item);
const asksForWords = (item) => item.kind === "question" && item.mode !== "screen";
const hasRight = (item) => may("answer") && may(asksForWords(item) ? "say" : (RIGHTS[item.kind] ?? "always"));
const canAllow = (item) => hasRight(item) && item.complete && refusal(item, takesWords(item) ? "answer" : "allow") === "";

export function listed() {
  const waiting = new Set(state.inbox.map((item) => item.id));
  for (const item of state.inbox) places.set(item.id, { item, seenAt: performance.now() });
  for (const [id, place] of places) {
    if (waiting.has(id)) continue;
    place.overAt ??= performance.now();
    if (performance.now() - place.overAt > SETTLED_MS || place.overAt - place.seenAt > SETTLED_MS) places.delete(id);
  }
  return [...places.values()];
}

/** Split a question's text into questions with their options; without options if the text has another form. */
export function questionsOf(item) {
  if (decides(item)) return [{ options: (item.options ?? []).filter((option) => option !== usualOf(item)) }];
  const count = item.questions ?? 1;
  const found = [];
  for (const line of item.command.split("\n")) {
    const option = /^ {2}- (.+?)(?:: .*)?$/.exec(line);
    if (option) found.at(-1)?.options.push(option[1]);
    else if (count > 1 ? line.startsWith(`${found.length + 1}. `) : !found.length) found.push({ several: line.endsWith(" (one or more)"), options: [] });
  }
  return found.length === count ? found : Array.from({ length: count }, () => ({ options: [] }));
}

/** Make Enter in a field press a button of its request. */
const pressing = (key) => (event) => {
  if (event.key === "Enter" && !event.repeat && !event.isComposing) event.target.closest(".request").querySelector(`[data-answer="${key}"]`)?.click();
};

/** Split the answer to a decision, such as "retry: use the other port", into its option and the person's own words. */
function splitDecision(answer, options) {
  const option = options.find((one) => answer === one || answer.startsWith(`${one}:`));
  return option ? [option, answer.slice(option.length + 1).trim()] : ["", answer.trim()];
}

function questionFields(item) {
  return questionsOf(item).map(({ several, options }, at, all) => {
    const name = `answer ${item.id} ${at}`;
    const label = all.length > 1 ? `Answer ${at + 1}` : "Your answer";
    const split = () => (decides(item) && item.kind !== "proposal" ? splitDecision(draft(name), options) : [draft(name), ""]);
    const chosen = several ? draft(name).split(", ").filter(Boolean) : [split()[0]];
    const pick = (option) => {
      const [current, words] = split();
      const others = chosen.filter((one) => one !== option);
      const answer = item.kind === "proposal" && option === "edit" ? item.command.split("\n")[0] : option;
      const single = [usualOf(item) && current === answer ? "" : answer, words].filter(Boolean).join(": ");
      drafts.set(name, !several ? single : (others.length < chosen.length ? others : [...others, option]).join(", "));
      redraw();
    };
    return h("div.tools.options",
      options.map((option) => button(option, () => pick(option), { "aria-pressed": String(chosen.includes(option)) })),
      field("input", name, { placeholder: label, "aria-label": label, onkeydown: pressing("y") }));
  });
}

// The options of a single question that say no more than their buttons are not shown twice.
function withoutBareOptions(item) {
  const [first, ...rest] = item.command.split("\n");
  const asButtons = canAllow(item) && questionsOf(item).flatMap((one) => one.options.map((option) => `  - ${option}`));
  return asButtons && asButtons.join("\n") === rest.join("\n") ? first : item.command;
}

function text(item) {
  if (!item.command) return null;
  if (decides(item)) return h("pre.command.prose", item.command);
  if (item.kind === "question") return h("pre.command.prose", withoutBareOptions(item));
  return h("pre.command", item.form === "diff" ? diffLines(item.command) : item.command);
}

function advice({ advice: word, because }) {
  const reasons = (because ?? []).slice(0, 3).map((one) => h("span.hint", `From ${one.owner}: ${one.text}`));
  return word !== "none" && h("div", h("span.dim", "Lessons advise "), badge(word), reasons);
}

// For a task, the policy line names its person and repository, but not its command.
function alwaysQuestion(item) {
  if (item.kind === "task") return "Allow more than this request? From now on this person's tasks of this kind and repository run there without asking, with any command or prompt.";
  return `Allow exactly this request ${item.task ? "until its task ends" : "from now on"}, without asking?`;
}

function controls(item, over, answering) {
  const asks = takesWords(item);
  const last = item.options?.at(-1);
  const capital = (word) => word[0].toUpperCase() + word.slice(1);
  // Until something else is chosen or typed, the bright button is the usual yes.
  const usual = !draft(`answer ${item.id} 0`).trim() && usualOf(item);
  const [yes, no] = asks ? [usual ? capital(usual) : "Answer", last ? capital(last) : "Decline"] : (VERBS[item.kind] ?? ["Allow", "Deny"]);
  const off = over || answering.blocked || Boolean(answering.result);
  const allowable = canAllow(item);
  const whyNot = !item.can_answer || !yes ? (item.how ?? refusal(item, "allow"))
    : !hasRight(item) && asksForWords(item) ? `To answer from this device, run on ${state.status.node.name}: hivemesh dashboard phone set ${state.me?.id} --say yes`
    : !hasRight(item) ? "From this device it can only be declined. For more, use one of your machines."
    : `This is not all of it. To read and allow it, on ${item.name}: hivemesh inbox ${item.id.slice(0, 12)}`;
  const canDeny = refusal(item, "deny") === "";
  const send = (body) => answering.run(() => post(path("inbox", item.id), { digest: item.digest, ...body }), body);
  const deny = () => send({ answer: "deny", reason: draft(`reason ${item.id}`) || undefined });
  const answers = usual ? [usual] : asks ? questionsOf(item).map((_, at) => draft(`answer ${item.id} ${at}`).trim()) : ["allow"];
  const guardedButton = (label, act, props) => {
    const name = `${item.id} ${item.digest} ${label}`;
    const inert = () => off || props.unready || !isArmed(name);
    return button(label, () => inert() || act(), { key: label, "data-guard": name, "aria-disabled": String(inert()), class: props.class, "data-answer": props.key });
  };
  const joined = answers.join("\n");
  // A space tells the node that these words answer the question, and are no decision.
  const allow = (more) => send({ answer: asks && ["allow", "deny"].includes(joined) ? `${joined} ` : joined, ...more });
  const always = () => confirm(alwaysQuestion(item)) && allow({ always: true });
  const secret = answering.error?.reason === "needs_yes";
  const again = () => send({ ...answering.sent, secret: true });
  if (!may("answer")) return h("p.hint", "This login may look, but not answer.");
  return [
    asks && allowable && questionFields(item),
    !allowable && h("p.hint", whyNot),
    h("div.tools.answers",
      allowable && guardedButton(yes, allow, { class: item.dangerous ? "danger" : "primary", key: "y", unready: !answers.every(Boolean) }),
      canDeny && !(allowable && last) && button(no, () => off || (last && !confirm(`${no}?`)) || deny(), { class: item.dangerous && "primary", "aria-disabled": String(off), "data-answer": "N" }),
      ...(allowable && may("always") ? (item.modes ?? []).slice(1) : []).map((mode) => guardedButton(`Allow, then ${mode} mode`, () => allow({ mode }), { class: "quiet" })),
      allowable && !item.modes && may("always") && refusal(item, "always") === "" && guardedButton("Always allow", always, { class: "quiet" }),
      canDeny && !asks && may("say") && !VERBS[item.kind] && field("input.reason", `reason ${item.id}`, { placeholder: "Why not?", "aria-label": "Reason, if you deny", onkeydown: pressing("N") })),
    problem(secret ? { message: answering.error.message } : answering.error),
    secret && h("div", guardedButton("Send it anyway", again, {})),
  ];
}

function outcome({ result, busy, error }) {
  if (!result) return busy ? "Sending…" : ["No longer waits", error?.message].filter(Boolean).join(": ");
  return [{ allow: "Allowed", deny: "Denied" }[result.answer] ?? "Answered", result.line, result.note].filter(Boolean).join(": ");
}

// A title may be an agent's word, so it is quoted behind a label.
function source(item) {
  const task = item.task && state.tasks.find((one) => one.task === item.task);
  if (item.task && item.mode !== "screen") return h("p.source.line", h("a", { href: link("tasks", item.task) }, `Task ${item.task.slice(0, 12)}`), task && ` “${cut(taskTitle(task), 200)}”`);
  // A dialog at an agent's start has no session yet; its item has the terminal's id as its task.
  const [label, key, id] = item.session ? ["Session", "session", item.session] : ["Terminal", "terminal", item.task];
  const row = id && state.sessions.find((one) => one.node === item.node && one[key] === id);
  const name = id && `${label} ${id.slice(0, 8)}`;
  return name && h("p.source.line", row ? h("a", { href: sessionLink(row) }, name) : name, (row?.title || row?.terminal_name) && ` “${sessionTitle(row)}”`);
}

/** One request. All of its text stands above its buttons, and none of it is folded or scrolls by itself. */
export function request({ item, overAt }, level = "h3") {
  const answering = action(`answer ${item.id} ${item.digest}`);
  const lines = item.command.split("\n").length;
  const over = overAt !== undefined;
  const left = item.until && duration((Date.parse(item.until) - now()) / 1000);
  return h("article.request", { key: item.id, class: over && "over", tabindex: -1, "data-row": true },
    h("header", dot("needs_you"), h(level, item.what.replace(` (${item.cwd})`, "")), h("span.dim.number", age(item.since))),
    source(item),
    text(item),
    item.why && h("p", h("span.dim", "Reason of the gate: "), item.why),
    item.advice && advice(item.advice),
    h("p.where", "on ", h("b", item.name), item.cwd && [" in ", h("code", item.cwd)],
      lines > LONG_LINES && [" · ", h("b", counted(lines, "line"))], !item.complete && [" · ", h("b", "not shown in full")], left && item.mode === "pass" && ` · ${left} left`),
    controls(item, over, answering),
    over && h("p.outcome", { role: "status" }, outcome(answering)));
}

export function inboxView() {
  const all = listed();
  return h("div.pane.narrow",
    heading("Inbox", meta(waitingCount() > 0 && `${waitingCount()} waiting`)),
    all.length ? paged("inbox", all, (shown) => h("div.requests", shown.map((place) => request(place, "h2"))))
      : unheard(away(), "prompts") || (!state.ready.length && empty("Nothing waits for you", "Prompts, questions, plans and finished work appear here, from all your machines.")),
    state.ready.length > 0 && h("ul.panel.list", readyRows()));
}
