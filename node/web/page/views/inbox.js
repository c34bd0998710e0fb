// The inbox: requests in full, and the answers to them.

import { path, post } from "../api.js";
import { pathLine } from "../calls.js";
import { h } from "../dom.js";
import { age, counted, cut, duration, link, sessionLink, sessionTitle, shortId, taskTitle } from "../format.js";
import { disarm, isArmed } from "../guard.js";
import { fetched } from "../resource.js";
import { agentName, away, drafts, isAnswerable, machineName, may, now, redraw, redrawNow, state, waitingCount } from "../state.js";
import { action, badge, button, dot, draft, empty, field, heading, lazy, loading, meta, paged, problem, unheard } from "../widgets.js";
import { capitalized, details, explained, named, remark, whereToAnswer } from "../wording.js";
import { askingRow, readyRows } from "./ready.js";

const SETTLED_MS = 4000;
/** The answer to a call that was denied for now may ask the person to write to the agent. */
const PASS_SETTLED_MS = 10_000;
const LONG_LINES = 12;
/** Requests in the order in which they came into sight. One that is over keeps its place for a moment, so that the others do not jump. */
const /** @type {Map<string, {item: InboxItem, seenAt: number, overAt?: number}>} */ places = new Map();

/** The numbers of the chosen answers, by request and question. */
const picks = new Map();

const read = new WeakSet();
const drawnTexts = new WeakMap();
const callText = lazy("call_text", "callText", () => null);

const isPlan = (/** @type {InboxItem} */ item) => item.tool === "ExitPlanMode";
const answerAction = (/** @type {InboxItem} */ item) => action(`answer ${item.id} ${item.digest}`);
const isOff = (/** @type {InboxItem} */ item) => answerAction(item).blocked || Boolean(answerAction(item).result) || places.get(item.id)?.overAt !== undefined;

/** Post an answer. The field `box` is emptied once its words have arrived. */
function send(/** @type {InboxItem} */ item, body, done, box) {
  return answerAction(item).run(async () => {
    const result = await post(path("inbox", item.id), { digest: item.digest, ...body });
    if (draft(box).trim() === body.reason) drafts.delete(box);
    return result;
  }, { body, done, box });
}

/** A button that says yes, and so is inert while `unready`, and for a moment after it has moved or was pressed too early. */
function guardedButton(/** @type {InboxItem} */ item, key, label, act, { unready, ...props } = {}) {
  const name = `${item.id} ${item.digest} ${key}`;
  const inert = () => isOff(item) || Boolean(unready) || !isArmed(name);
  return button(label, () => (inert() ? disarm([name]) : act()), { key, "data-guard": name, "aria-disabled": String(inert()), ...props });
}

const possible = (/** @type {InboxItem} */ item, name) => item.actions.find((one) => one.do === name && !one.refused);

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
  return [...places.values()].sort((one, other) => isAnswerable(other.item) - isAnswerable(one.item));
}

/** Make Enter in a field press a button of its request. */
const pressing = (key) => (event) => {
  if (event.key === "Enter" && !event.repeat && !event.isComposing) event.target.closest(".request").querySelector(`[data-answer="${key}"]`)?.click();
};

const pickedOf = (/** @type {InboxItem} */ item) => picks.get(item.digest) ?? item.asked.map(() => []);
const wordsName = (/** @type {InboxItem} */ item, at) => `answer ${item.id} ${at}`;

function setPicked(/** @type {InboxItem} */ item, at, numbers) {
  picks.set(item.digest, pickedOf(item).with(at, numbers));
  redraw();
}

/** Whether a choice is the whole answer. A terminal's dialog, a proposal, an agent's start and a job's decision need reading first. */
function takesOneTap(/** @type {InboxItem} */ item) {
  const [first, ...more] = item.asked;
  if (!first?.choices.length || more.length || first.words === "also" || first.several || item.rest) return false;
  const isBegun = pickedOf(item)[0].length > 0 || draft(wordsName(item, 0));
  return item.kind !== "proposal" && item.mode !== "screen" && !item.starts && !item.dangerous && !isBegun && !unreadText(item);
}

/** The node names the lines of its own text that are advice for a shell. They stand under "Shell commands". */
const withoutHints = (/** @type {InboxItem} */ item, text) => text.split("\n").filter((line) => !item.hints?.includes(line)).join("\n");

function question(/** @type {InboxItem} */ item, /** @type {ItemQuestion} */ { text: asked, several, words, choices }, at) {
  const title = asked && h("pre.command.prose", withoutHints(item, asked));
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
  const option = (choice, index) => {
    // The usual answer is the bright button below.
    if (possible(item, choice.action)?.usual) return null;
    const text = [h("span", choice.label), about(choice)];
    if (!takesOneTap(item)) return button(text, () => pick(choice, index + 1), { key: index, "aria-pressed": String(picked.includes(index + 1)) });
    const answer = possible(item, "answer");
    return guardedButton(item, index, text, () => send(item, { ...answer.send, choices: [String(index + 1)], words: [""] }, answer.done));
  };
  const label = item.asked.length > 1 ? `Answer ${at + 1}` : "Your answer";
  const placeholder = choices[picked[0] - 1]?.asks ?? (choices.length ? "Your own words" : label);
  return [
    title,
    several && h("p.hint", "Choose one or more."),
    h("div.tools.options", { class: choices.some((choice) => choice.about) && "explained" }, choices.map(option),
      words && field("input", name, { placeholder, "aria-label": label, oninput, onkeydown: pressing("y") })),
  ];
}

const takesTicks = (/** @type {InboxItem} */ item) => item.kind === "proposal" && Boolean(item.asked[0]?.several);
const takesRewording = (/** @type {InboxItem} */ item) => Boolean(item.options?.includes("reject"));
const rewordingName = (/** @type {InboxItem} */ item, number) => `reword ${item.digest} ${number}`;

/** Proposals that are accepted one by one, each as it is or in other words. */
function ticks(/** @type {InboxItem} */ item) {
  const [picked] = pickedOf(item);
  const may = Boolean(possible(item, "answer"));
  return h("ul.ticks", item.asked[0].choices.map((choice, index) => {
    const number = index + 1;
    const name = rewordingName(item, number);
    const others = picked.filter((one) => one !== number);
    const onchange = () => setPicked(item, 0, picked.includes(number) ? others : [...others, number]);
    const reword = () => {
      drafts.set(name, choice.label.split("\n")[0]);
      setPicked(item, 0, [...others, number]);
    };
    return h("li", { key: number },
      h("label", may && h("input", { type: "checkbox", checked: picked.includes(number), onchange }), h("span", choice.label)),
      drafts.has(name) ? field("textarea", name, { "aria-label": `Your words for proposal ${number}`, created: (box) => box.focus() }) : may && takesRewording(item) && button("Reword", reword, { class: "quiet" }),
      h("span.hint", choice.about), choice.quotes?.map((quote) => h("q.hint", quote)));
  }));
}

function tickControls(/** @type {InboxItem} */ item, /** @type {ItemAction} */ answer) {
  const [picked] = pickedOf(item);
  const reworded = picked.map((number) => [number, draft(rewordingName(item, number)).replace(/\s+/g, " ").trim()]).filter(([, words]) => words);
  const body = { ...answer.send, choices: [picked.join(",")], words: [reworded.map((pair) => pair.join(": ")).join("\n")] };
  const all = item.asked[0].choices.map((_, index) => index + 1);
  return [
    guardedButton(item, "accept", `Accept ${picked.length}`, () => send(item, body, "accepted"), { class: "primary", unready: !picked.length, "data-answer": picked.length ? "y" : undefined }),
    button("Select all", () => setPicked(item, 0, all), { "data-answer": picked.length ? undefined : "y" }),
    takesRewording(item) && picked.length > 0 &&
      guardedButton(item, "reject", `Reject ${picked.length}`, () => confirm("Reject the ticked ones for good?") && send(item, { answer: `reject: ${picked}` }, "rejected")),
  ];
}

function text(/** @type {InboxItem} */ item) {
  if (takesTicks(item)) return [!takesRewording(item) && h("p", item.asked[0].text), ticks(item)];
  if (item.asked.length) return [item.asked.map((one, at) => question(item, one, at)), item.rest && h("pre.command", item.rest)];
  if (!item.command || !(item.tool || item.form === "diff") || item.tool === "Bash") return item.command && h("pre.command", withoutHints(item, item.command));
  if (!drawnTexts.get(item)) drawnTexts.set(item, callText(item));
  return drawnTexts.get(item) ?? h("pre.command", item.command);
}

function advice(/** @type {InboxItem} */ { form, advice: { advice: word, because } }) {
  // A lesson knows an edit only by its file, so an earlier yes says nothing about this change.
  const isAboutFile = form === "diff" && because.every((reason) => reason.lesson);
  if (word === "none" || (isAboutFile && word === "allow")) return null;
  const reasons = [...new Set(because.slice(0, 3).map((reason) => reason.text))].map((text) => h("span.hint", text));
  return h("div", h("span.dim", isAboutFile ? "For edits of this file, lessons advise " : "Lessons advise "), badge(word), reasons);
}

/** Say where to give an answer that this screen cannot give. */
function whyNot(/** @type {InboxItem} */ item) {
  const { obstacle, lacks, refused } = item.actions[0] ?? {};
  const reason = obstacle ?? item.obstacle ?? (!item.complete && "size");
  const sentence = whereToAnswer(reason, machineName(item), agentName(item) ?? "the agent");
  if (!sentence) return h("p.hint.sentence", refused ?? item.how);
  return explained(sentence, lacks ? howToPermit(item, lacks) : refused);
}

function howToPermit(/** @type {InboxItem} */ item, lacks) {
  const alsoEdits = item.wakes && lacks === "say" && !may("edits") ? " --edits yes" : "";
  return `To permit it, run on ${state.status.node.name}: hivemesh dashboard phone set ${state.me?.id} --${lacks.replace("_", "-")} yes${alsoEdits}`;
}

/** The text of a docked request, if its end has not been in sight. No yes is offered until then. */
function unreadText(/** @type {InboxItem} */ item) {
  const box = document.querySelector(`.docked [data-digest="${item.digest}"]`);
  if (box?.clientHeight && box.scrollHeight - box.clientHeight - box.scrollTop < 4) read.add(box);
  return read.has(box) ? null : box;
}

/** The buttons for a no. Its words come from the conversation's message box, or else from one that opens in the request. */
function denial(/** @type {InboxItem} */ item, deny, sharedBox) {
  // A call that was put off has its answer already, so no words would reach its agent.
  const takesWords = deny.needs === "text" && item.mode !== "pass" && !possible(item, "answer");
  const box = sharedBox || `reason ${item.id}`;
  const reason = takesWords && draft(box).trim();
  function refuse() {
    if (isOff(item) || (deny.warning && !confirm(deny.warning))) return;
    send(item, { ...deny.send, reason: (takesWords && draft(box).trim()) || undefined }, reason && isPlan(item) ? "sent back" : deny.done, box);
  }
  function write({ target }) {
    const around = target.closest(sharedBox ? ".pane" : ".request");
    drafts.set(box, "");
    redrawNow();
    around.querySelector("textarea").focus();
  }
  let label = deny.label;
  if (reason) label = isPlan(item) ? "Request changes" : "Deny with message";
  return [
    takesWords && !sharedBox && drafts.has(box) && field("textarea.reason", box, { placeholder: "What should happen instead?", "aria-label": "Your message" }),
    takesWords && !reason && isPlan(item) && button("Change…", write, { class: "change" }),
    button(label, refuse, { "aria-disabled": String(isOff(item)), "data-answer": "N" }),
    takesWords && !sharedBox && !isPlan(item) && !drafts.has(box) && button("Say why not…", write, { class: "quiet" }),
  ];
}

function furtherLabel(/** @type {InboxItem} */ item, /** @type {ItemAction} */ { label, send }) {
  // Beside the agent's own lasting choice, the same words show how the two differ.
  if (send.always && possible(item, "also")) return "Allow, and do not ask again for exactly this request";
  if (!isPlan(item) || !send.mode) return label;
  return send.mode === "accept-edits" ? "Approve, auto-accept edits" : `Approve, ${send.mode} mode`;
}

const unconfirmed = (error) => error?.kind === "unreachable" &&
  h("div.problem", { role: "alert" }, h("p", "Your answer may not have arrived. Check this request again."), details(error.message, error.hint));

function controls(/** @type {InboxItem} */ item, answering, box) {
  const [allow, answer, deny] = ["allow", "answer", "deny"].map((name) => possible(item, name));
  const choices = pickedOf(item).map((numbers) => numbers.join(","));
  const words = item.asked.map((_, at) => draft(wordsName(item, at)).trim());
  const given = choices.map((numbers, at) => Boolean(numbers || words[at]));
  // Until something else is chosen or typed, the bright button is the usual yes.
  const yes = allow?.usual && !given.some(Boolean) ? allow : (answer ?? allow);
  const perform = (/** @type {ItemAction} */ one, more) => (!one.warning || confirm(one.warning)) && send(item, { ...one.send, ...more }, one.done);
  // Who has answered each question need not read the other choices.
  const isAnswered = given.length > 0 && given.every(Boolean) && !item.rest;
  const unread = !isAnswered && unreadText(item);
  const needsYes = !(yes === answer && takesOneTap(item) && !item.asked[0].words);
  const further = item.actions.filter((one) => !one.refused && ![allow, answer, deny].includes(one));
  const deniesByChoice = answer && item.asked.some((one) => one.choices.some((choice) => choice.action));
  const secret = answering.error?.reason === "needs_yes";
  return [
    !isAnswerable(item) && whyNot(item),
    yes && !unread && !draft(box) && item.modes && item.actions.some((one) => one.lacks === "edits") && explained("Each edit will need your approval.", howToPermit(item, "edits")),
    h("div.tools.answers",
      // Deny keeps its place and its colour, so that the habit of allowing never denies.
      !yes && deny && item.actions[0] !== deny && h("span.no-yes"),
      yes && unread && h("span.no-yes", "Scroll to answer"),
      answer && takesTicks(item) ? tickControls(item, answer) : yes && !unread && needsYes && guardedButton(item, yes.label, isPlan(item) ? "Approve" : yes.label, () => perform(yes, yes === answer ? { choices, words } : {}),
        { class: item.dangerous && !item.by_own_rules ? "danger" : "primary", "data-answer": "y", unready: yes === answer && !given.every(Boolean) }),
      deny && !deniesByChoice && denial(item, deny, box),
      !(unread && isPlan(item)) && further.map((one) => guardedButton(item, one.label, furtherLabel(item, one), () => perform(one),
        { class: one.send.mode === "accept-edits" ? "edits" : "quiet", unready: unread }))),
    unconfirmed(answering.error) || problem(secret ? { message: answering.error.message } : answering.error),
    secret && h("div", guardedButton(item, "secret", "Send it anyway", () => send(item, { ...answering.sent.body, secret: true }, answering.sent.done, answering.sent.box))),
  ];
}

function outcome({ result, busy, error, sent }) {
  if (busy) return "Sending…";
  if (!result) return h("div", h("p", "No longer waiting"), unconfirmed(error) || remark(error?.message));
  return h("div", h("p", capitalized(sent.done)), remark(result.line), remark(result.note));
}

/** The ids of a job's open items, with the question about its repository's commands. */
export const itemsOf = (/** @type {Job} */ job) => [...job.inbox, job.profile_wait?.inbox].filter(Boolean);

/** A link to the job that asks, since its page has further ways on. */
function jobLink(/** @type {InboxItem} */ item) {
  if (item.mode !== "decision" || !item.project || state.route[0] === "jobs") return null;
  const /** @type {Fetched<Job[]>} */ { value } = fetched(path("jobs"), { version: `${state.jobChanges} ${state.inbox.length}` });
  const job = value?.find((one) => itemsOf(one).includes(item.id));
  return job && h("p.source.line", h("a", { href: link("jobs", job.job) }, job.profile_wait ? `Enter its ${job.profile_wait.takes} command on the job's page` : "Job"), ` “${job.title}”`);
}

// A title may be an agent's word, so it is quoted behind a label.
function source(/** @type {InboxItem} */ item) {
  const task = item.task && state.tasks.find((one) => one.task === item.task);
  if (item.task && item.mode !== "screen") return h("p.source.line", h("a", { href: link("tasks", item.task) }, "Task"), task && ` “${cut(taskTitle(task), 200)}”`, task?.project && ` in ${task.project}`);
  // A dialog at an agent's start has no session yet; its item has the terminal's id as its task.
  const [label, key, id] = item.session ? ["Session", "session", item.session] : ["Terminal", "terminal", item.task];
  const row = id && state.sessions.find((one) => one.node === item.node && one[key] === id);
  if (!id) return jobLink(item);
  if (!row) return h("p.source.line", `${label} ${shortId(id)}`);
  return h("p.source.line", h("a", { href: sessionLink(row) }, label), ` “${sessionTitle(row)}”`);
}

/** One request. All of its text stands above its buttons, and none is folded. It scrolls by itself only if it is docked below its conversation. */
export function request(/** @type {{item: InboxItem, overAt?: number}} */ { item, overAt }, level = "h3", isDocked = false, box = null) {
  const answering = answerAction(item);
  const lines = item.command.split("\n").length;
  const over = overAt !== undefined;
  const unread = isDocked && unreadText(item);
  // It stands in the header, where no yes can appear under the finger that taps it.
  const readOn = unread && button("Read on ↓", () => unread.scrollBy(0, 0.85 * unread.clientHeight), { "data-answer": "y" });
  const requester = state.peers.find((peer) => peer.node === item.requester);
  // A text that takes its final form gets a new box, whose end has not been in sight.
  const content = text(item);
  const left = item.until && duration((Date.parse(item.until) - now()) / 1000);
  return h("article.request", { key: item.id, class: over && "over", tabindex: -1, "data-row": true },
    h("header", dot(isAnswerable(item) ? "needs_you" : ""), h(level, { class: named(item.title) }, item.title), readOn || h("span.dim.number", age(item.since))),
    !isDocked && source(item),
    item.subagent && h("p.source", `Asked by the sub-agent “${item.subagent}”`),
    h("div.asked", isDocked && { key: `${item.digest} ${Boolean(drawnTexts.get(item))}`, "data-digest": item.digest, tabindex: 0, role: "group", "aria-label": "The request", onscroll: redraw }, content),
    item.hints?.length > 0 && h("details.more-text", h("summary", "Shell commands"), h("p", item.hints.join("\n"))),
    item.kind === "task" && item.title !== item.what && details(item.what),
    isAnswerable(item) && item.effect && h("p", item.effect),
    item.agent_reason && h("p", h("span.dim", "The agent says: "), item.agent_reason),
    item.plain_why && h("p.why", !item.why && h("span.dim", "The task reports: "), item.plain_why),
    item.advice && advice(item),
    h("p.where", !isDocked && agentName(item), requester && ` for ${machineName(requester)}`, " on ", h("b", machineName(item)), item.cwd && [" in ", isDocked ? pathLine(item.cwd) : h("code", item.cwd)],
      lines > LONG_LINES && [" · ", h("b", counted(lines, "line"))], !item.complete && [" · ", h("b", "not shown in full")], left && item.mode === "pass" && ` · ${left} left`),
    controls(item, answering, box),
    over && h("div.outcome", { role: "status" }, outcome(answering)));
}

const notificationsView = lazy("notifications", "notificationsView");

const hasId = (/** @type {InboxItem} */ item, id) => [item, ...(item.covers ?? [])].some((one) => one.id === id);
export const isUnknownRequest = (id) => Boolean(id) && id !== "notifications" && !state.inbox?.some((item) => hasId(item, id));

/** The inbox. The request that the address names, as after a notification, comes first. */
export function inboxView(id) {
  if (id === "notifications") return notificationsView();
  const isNamed = ({ item }) => hasId(item, id);
  const all = listed().sort((one, other) => isNamed(other) - isNamed(one));
  const isMissing = Boolean(id) && !all.some(isNamed);
  // Only a list that is up to date proves that something is not there.
  const isKnown = state.connection === "live";
  const rows = [askingRow(), ...readyRows()].filter(Boolean);
  return h("div.pane.narrow", { key: id },
    heading("Inbox", meta(waitingCount() > 0 && `${waitingCount()} waiting`), h("a.button.quiet", { href: link("inbox", "notifications") }, "Notifications")),
    isKnown ? isMissing && h("p.hint", "The request that you opened is no longer waiting.") : (isMissing || !all.length) && loading(),
    all.length ? paged("inbox", all, (shown) => h("div.requests", shown.map((place) => request(place, "h2"))))
      : isKnown && (unheard(away(), "prompts") || (!rows.length && empty("Nothing is waiting", "Prompts, questions, plans and finished work appear here, from all your machines."))),
    rows.length > 0 && h("ul.panel.list", rows));
}
