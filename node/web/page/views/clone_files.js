// A clone's stored answer: which files go along with its tasks, and whether its dependencies are installed.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { fetched, refetch } from "../resource.js";
import { drafts, may, redraw } from "../state.js";
import { action, button, choice, draft, field, loading, problem } from "../widgets.js";
import { remark } from "../wording.js";
import { problemOrQuestion } from "./question.js";

const YES_OR_NO = [["yes", "Yes"], ["no", "No"]];
const PATH = "clone path";
/** The addresses of those that the person has opened or closed. */
const toggled = new Map();

const wordFor = (answer) => (answer === null ? "ask" : answer ? "yes" : "no");

/** The one answer of all machines; if they differ, none is marked, and each is named. */
function ofMachines(machines, use) {
  const words = new Set(machines.map((machine) => wordFor(machine[use])));
  const each = machines.map((machine) => `${machine.name}: ${machine[use] === null ? "not answered" : wordFor(machine[use])}`).join(", ");
  return words.size === 1 && !words.has("ask") ? { chosen: [...words][0] } : { chosen: null, hint: each };
}

function answers(place, url) {
  const { value, error } = fetched(url, { maxAgeMs: 5000 });
  if (!value) return problem(error) ?? loading();
  const changing = action(`clone ${url}`);
  const change = (body, given) => changing.run(() => post(path("clone"), { ...place, ...body, asks: true, answers: given }).finally(() => refetch(url).catch(() => {})), { body, answers: given });
  const row = (label, options, { chosen, hint = "" }, name) =>
    h("div", h("p", label), choice(label, options, chosen, (word) => changing.blocked || change({ [name]: word })), hint && h("p.hint", hint));
  const paths = (title, names, label, name) => names.length > 0 && h("div",
    h("p", title),
    h("ul.ticks", names.map((one) => h("li", { key: one }, h("code", one), button(label, () => change({ [name]: [one] }), { class: "quiet", disabled: changing.blocked })))));
  const typed = draft(PATH).trim();
  const withTyped = (label, name) => button(label, () => change({ [name]: [typed] }).then(() => action(`clone ${url}`).error || drafts.delete(PATH)), { disabled: changing.blocked || !typed });
  const agents = value.machines.some((machine) => machine.commands) ? ofMachines(value.machines, "agents") : { chosen: wordFor(value.agents_private) };
  return h("div.parts",
    row("Your commands get the ignored files", YES_OR_NO, ofMachines(value.machines, "commands"), "ignored"),
    row("Your agents' commands get them too, and the private ones", YES_OR_NO, agents, "agents"),
    row("Tasks install the dependencies first", [...YES_OR_NO, ["ask", "Ask again"]], { chosen: wordFor(value.install) }, "install"),
    paths("Private files and packages that are sent", value.sent, "Keep here", "keep"),
    paths("Builds that delegated agents get", Object.keys(value.builds).filter((name) => value.builds[name]), "Keep here", "keep"),
    paths("Kept here", value.kept, "Send", "send"),
    h("div.tools",
      field("input", PATH, { placeholder: "Path, such as .env", "aria-label": "Path from the top of the repository", autocapitalize: "off", spellcheck: "false", onkeydown: (event) => event.key === "Enter" && event.preventDefault() }),
      withTyped("Send", "send"),
      withTyped("Keep here", "keep")),
    problemOrQuestion(changing, (given) => change(changing.sent.body, given)),
    changing.result?.notes.map(remark));
}

/** `place` has a `project` or a `folder`. Only the dashboard on this machine may read or change the answer. */
export function cloneFiles(place, isOpenAtFirst = false) {
  if (!may("terminal")) return null;
  const url = `${path("clone")}?${new URLSearchParams(place)}`;
  const isOpen = toggled.get(url) ?? isOpenAtFirst;
  const toggle = () => (toggled.set(url, !isOpen), redraw());
  return h("section.parts.clone",
    h("div", button("Files and dependencies", toggle, { class: "quiet", "aria-expanded": String(isOpen) })),
    isOpen && [h("p.hint", "These answers hold for all later tasks from this clone."), answers(place, url)]);
}
