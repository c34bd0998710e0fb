// The inbox: requests in full, and the answers to them.

import { path, post } from "../api.js";
import { pathLine, requestTitle } from "../calls.js";
import { h } from "../dom.js";
import { age, counted, cut, duration, link, sessionLink, sessionTitle, taskTitle } from "../format.js";
import { isArmed } from "../guard.js";
import { away, drafts, machineName, may, now, redraw, state, waitingCount } from "../state.js";
import { action, badge, button, diffLines, dot, draft, empty, field, heading, lazy, loading, meta, paged, problem, unheard } from "../widgets.js";
import { readyRows } from "./ready.js";

const SETTLED_MS = 4000;
/** The answer to a call that was denied for now may ask the person to write to the agent. */
const PASS_SETTLED_MS = 10_000;
const LONG_LINES = 12;
/** Requests in the order in which they came into sight. One that is over keeps its place for a moment, so that the others do not jump. */
const places = new Map();

/** The numbers of the chosen answers, by request and question. */
const picks = new Map();

const read = new WeakSet();

const possible = (item, name) => item.actions.find((one) => one.do === name && !one.refused);

/** The requests to draw; those that cannot be answered from here come last. */
export function listed() {
  const waiting = new Set(state.inbox.map((item) => item.id));
  for (const item of state.inbox) places.set(item.id, { item, seenAt: performance.now() });
  for (const [id, place] of places) {
    if (waiting.has(id)) continue;
    place.overAt ??= performance.now();
    const keptMs = place.item.mode === "pass" ? PASS_SETTLED_MS : SETTLED_MS;
    if (performance.now() - place.overAt > keptMs || place.overAt - place.seenAt > SETTLED_MS) {
      places.delete(id);
      picks.delete(place.item.digest);
    }
  }
  return [...places.values()].sort((one, other) => other.item.actionable - one.item.actionable);
}

/** Make Enter in a field press a button of its request. */
const pressing = (key) => (event) => {
  if (event.key === "Enter" && !event.repeat && !event.isComposing) event.target.closest(".request").querySelector(`[data-answer="${key}"]`)?.click();
};

const pickedOf = (item) => picks.get(item.digest) ?? item.asked.map(() => []);
const wordsName = (item, at) => `answer ${item.id} ${at}`;

function setPicked(item, at, numbers) {
  picks.set(item.digest, pickedOf(item).with(at, numbers));
  redraw();
}

function question(item, { text: asked, several, words, choices }, at) {
  const title = asked && h("pre.command.prose", asked);
  const about = (choice) => choice.about && h("span.hint", choice.about);
  if (!possible(item, "answer")) return [title, choices.length > 0 && h("ol.offered", choices.map((choice) => h("li", choice.label, about(choice))))];
  const [name, picked] = [wordsName(item, at), pickedOf(item)[at]];
  const pick = (choice, number) => {
    if (words === "instead") drafts.set(name, choice.draft ?? "");
    const others = several ? picked.filter((one) => one !== number) : [];
    setPicked(item, at, choice.draft || picked.includes(number) ? others : [...others, number]);
  };
  const oninput = (event) => {
    drafts.set(name, event.target.value);
    setPicked(item, at, words === "instead" ? [] : picked);
  };
  // The usual answer is the bright button below.
  const option = (choice, index) => !possible(item, choice.action)?.usual &&
    button([h("span", choice.label), about(choice)], () => pick(choice, index + 1), { "aria-pressed": String(picked.includes(index + 1)) });
  const label = item.asked.length > 1 ? `Answer ${at + 1}` : "Your answer";
  const placeholder = choices[picked[0] - 1]?.asks ?? (choices.length ? "Your own words" : label);
  return [
    title,
    several && h("p.hint", "Choose one or more."),
    h("div.tools.options", { class: choices.some((choice) => choice.about) && "explained" }, choices.map(option),
      words && field("input", name, { placeholder, "aria-label": label, oninput, onkeydown: pressing("y") })),
  ];
}

/** Shorten the paths in the heads of a diff. What is allowed must be certain, so only those below the exact folder. */
function relativeDiff({ command, cwd }) {
  const shortened = (head, label, path) => (cwd && path.startsWith(`${cwd}/`) && !/\/\.\.|\/\//.test(path) ? label + path.slice(cwd.length + 1) : head);
  return command.replace(/(^--- |\n\*\*\* \w+ File: )(.*)/g, shortened);
}

function text(item) {
  if (item.asked.length) return [item.asked.map((one, at) => question(item, one, at)), item.rest && h("pre.command", item.rest)];
  return item.command && h("pre.command", item.form === "diff" ? diffLines(relativeDiff(item)) : item.command);
}

function advice({ form, advice: { advice: word, because } }) {
  // A lesson knows an edit only by its file, so an earlier yes says nothing about this change.
  const isAboutFile = form === "diff" && because.every((reason) => reason.lesson);
  if (word === "none" || (isAboutFile && word === "allow")) return null;
  const reasons = because.slice(0, 3).map((reason) => h("span.hint", reason.text));
  return h("div", h("span.dim", isAboutFile ? "For edits of this file, lessons advise " : "Lessons advise "), badge(word), reasons);
}

function whyNot(item, { lacks, refused } = item.actions[0] ?? {}) {
  if (!lacks) return refused ?? item.how;
  const aim = { allow_asked: "To allow here what your own rules ask about", spend: "To raise limits from this device", edits: "To accept edits from this device" }[lacks] ?? "To answer from this device";
  const alsoEdits = item.wakes && lacks === "say" && !may("edits") ? " --edits yes" : "";
  return `${aim}, run on ${state.status.node.name}: hivemesh dashboard phone set ${state.me?.id} --${lacks.replace("_", "-")} yes${alsoEdits}`;
}

/** The text of a docked request, if its end has not been in sight. No yes is offered until then. */
function unreadText(item) {
  const box = document.querySelector(`.docked [data-digest="${item.digest}"]`);
  if (box?.clientHeight && box.scrollHeight - box.clientHeight - box.scrollTop < 4) read.add(box);
  return read.has(box) ? null : box;
}

function controls(item, over, answering) {
  if (!may("answer")) return h("p.hint", "This login may look, but not answer.");
  const off = over || answering.blocked || Boolean(answering.result);
  const [allow, answer, deny] = ["allow", "answer", "deny"].map((name) => possible(item, name));
  const choices = pickedOf(item).map((numbers) => numbers.join(","));
  const words = item.asked.map((_, at) => draft(wordsName(item, at)).trim());
  const given = choices.map((numbers, at) => Boolean(numbers || words[at]));
  // Until something else is chosen or typed, the bright button is the usual yes.
  const yes = allow?.usual && !given.some(Boolean) ? allow : (answer ?? allow);
  const send = (body, done) => answering.run(() => post(path("inbox", item.id), { digest: item.digest, ...body }), { body, done });
  const perform = (one, more) => (!one.warning || confirm(one.warning)) && send({ ...one.send, ...more }, one.done);
  // Who has answered each question need not read the other choices.
  const isAnswered = given.length > 0 && given.every(Boolean) && !item.rest;
  const unread = !isAnswered && unreadText(item);
  const guardedButton = (label, act, props) => {
    const name = `${item.id} ${item.digest} ${label}`;
    const inert = () => off || props.unready || Boolean(unread) || !isArmed(name);
    return button(label, () => inert() || act(), { key: label, "data-guard": name, "aria-disabled": String(inert()), class: props.class, "data-answer": props.key });
  };
  const further = item.actions.filter((one) => !one.refused && ![allow, answer, deny].includes(one));
  const deniesByChoice = answer && item.asked.some((one) => one.choices.some((choice) => choice.action));
  const reason = `reason ${item.id}`;
  const secret = answering.error?.reason === "needs_yes";
  return [
    !yes && h("p.hint", whyNot(item)),
    yes && item.modes && item.actions.filter((one) => one.lacks === "edits").map((one) => h("p.hint", whyNot(item, one))),
    h("div.tools.answers",
      // Deny keeps its place and its colour, so that the habit of allowing never denies.
      !yes && deny && item.actions[0] !== deny && h("span.no-yes", "Not from here"),
      yes && unread && button("Read on ↓", () => unread.scrollBy(0, 0.85 * unread.clientHeight), { "data-answer": "y" }),
      yes && !unread && guardedButton(yes.label, () => perform(yes, yes === answer ? { choices, words } : {}),
        { class: item.dangerous && !item.by_own_rules ? "danger" : "primary", key: "y", unready: yes === answer && !given.every(Boolean) }),
      deny && !deniesByChoice && button(deny.label, () => off || perform(deny, { reason: draft(reason) || undefined }),
        { "aria-disabled": String(off), "data-answer": "N" }),
      further.map((one) => guardedButton(one.label, () => perform(one), { class: one.send.mode === "accept-edits" ? "edits" : "quiet" })),
      deny?.needs === "text" && !answer && field("input.reason", reason, { placeholder: "Why not?", "aria-label": "Reason, if you deny", onkeydown: pressing("N") })),
    problem(secret ? { message: answering.error.message } : answering.error),
    secret && h("div", guardedButton("Send it anyway", () => send({ ...answering.sent.body, secret: true }, answering.sent.done), {})),
  ];
}

function outcome({ result, busy, error, sent }) {
  if (!result) return busy ? "Sending…" : ["No longer waits", error?.message].filter(Boolean).join(": ");
  return [sent.done[0].toUpperCase() + sent.done.slice(1), result.line, result.note].filter(Boolean).join(": ");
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

/** One request. All of its text stands above its buttons, and none is folded. It scrolls by itself only if it is docked below its conversation. */
export function request({ item, overAt }, level = "h3", isDocked = false) {
  const answering = action(`answer ${item.id} ${item.digest}`);
  const lines = item.command.split("\n").length;
  const over = overAt !== undefined;
  const left = item.until && duration((Date.parse(item.until) - now()) / 1000);
  return h("article.request", { key: item.id, class: over && "over", tabindex: -1, "data-row": true },
    h("header", dot(item.actionable ? "needs_you" : ""), h(level, isDocked ? requestTitle(item).replace(` in ${item.project}`, "") : requestTitle(item)), h("span.dim.number", age(item.since))),
    !isDocked && source(item),
    h("div.asked", isDocked && { key: item.digest, "data-digest": item.digest, tabindex: 0, role: "group", "aria-label": "The request", onscroll: redraw }, text(item)),
    item.effect && h("p", item.effect),
    item.agent_reason && h("p", h("span.dim", "The agent says: "), item.agent_reason),
    item.plain_why && h("p.why", !item.why && h("span.dim", "The task reports: "), item.plain_why),
    item.advice && advice(item),
    h("p.where", "on ", h("b", machineName(item)), item.cwd && [" in ", isDocked ? pathLine(item.cwd) : h("code", item.cwd)],
      lines > LONG_LINES && [" · ", h("b", counted(lines, "line"))], !item.complete && [" · ", h("b", "not shown in full")], left && item.mode === "pass" && ` · ${left} left`),
    controls(item, over, answering),
    over && h("p.outcome", { role: "status" }, outcome(answering)));
}

const notificationsView = lazy("notifications", "notificationsView");

const hasId = (item, id) => [item, ...(item.covers ?? [])].some((one) => one.id === id);
export const isUnknownRequest = (id) => Boolean(id) && id !== "notifications" && !state.inbox?.some((item) => hasId(item, id));

/** The inbox. The request that the address names, as after a notification, comes first. */
export function inboxView(id) {
  if (id === "notifications") return notificationsView();
  const isNamed = ({ item }) => hasId(item, id);
  const all = listed().sort((one, other) => isNamed(other) - isNamed(one));
  const isMissing = Boolean(id) && !all.some(isNamed);
  // Only a list that is up to date proves that something is not there.
  const isKnown = state.connection === "live";
  return h("div.pane.narrow", { key: id },
    heading("Inbox", meta(waitingCount() > 0 && `${waitingCount()} waiting`), h("a.button.quiet", { href: link("inbox", "notifications") }, "Notifications")),
    isKnown ? isMissing && h("p.hint", "The request that you opened no longer waits.") : (isMissing || !all.length) && loading(),
    all.length ? paged("inbox", all, (shown) => h("div.requests", shown.map((place) => request(place, "h2"))))
      : isKnown && (unheard(away(), "prompts") || (!state.ready.length && empty("Nothing waits for you", "Prompts, questions, plans and finished work appear here, from all your machines."))),
    state.ready.length > 0 && h("ul.panel.list", readyRows()));
}
