// The keyboard. Rows (data-row) take the real focus, and a key presses the control that names it (data-key).

import { h } from "./dom.js";
import { redrawNow } from "./state.js";
import { button } from "./widgets.js";

/** Keys with their meaning, and what must have the focus or be in the open pane for them to work; the others work everywhere. */
const HELP = [
  ["y", "allow the request that you chose with j or k", '[data-answer="y"]'],
  ["N", "deny it", '[data-answer="N"]'],
  ["Enter", "write a note on the line of the diff", ".code[data-row]"],
  ["i", "write to the agent, or type into the terminal", '[data-key="i"]'],
  ["Ctrl Enter", "send what you wrote", "form textarea"],
  ["Ctrl ]", "leave the terminal", ".terminal"],
  ["c", "conversation, output or steps", '[data-key="c"]'],
  ["e", "terminal", '[data-key="e"]'],
  ["d", "diff", '[data-key="d"]'],
  ["p", "plan", '[data-key="p"]'],
  ["Y", "apply the result", '[data-key="Y"]'],
  ["u", "undo that", '[data-key="u"]'],
  ["Z", "stop the agent, task or job", '[data-key="Z"]'],
  ["C", "resume it", '[data-key="C"]'],
  ["E", "stop all agents", '[data-key="E"]'],
  ["U", "resume them all", '[data-key="U"]'],
  ["j k", "next and previous row, request or line", "[data-row]"],
  ["Enter", "open the row", "a[data-row]"],
  ["n", "new session, task or job", '[data-key="n"]'],
  ["/", "search", '[data-key="/"]'],
  ["Esc", "leave the field, or close the detail"],
  ["1 … 8", "sessions, inbox, tasks, machines, spend, lessons, jobs, mail"],
  ["t", "dark or light"],
  ["?", "this help"],
];
let here = [];
const all = (selector, root = document) => [...root.querySelectorAll(selector)].filter((element) => element.getClientRects().length);
const dialog = () => document.querySelector("dialog");

export function showHelp() {
  const pane = document.activeElement.closest(".pane") ?? all(".detail, .pane").findLast((one) => !one.matches(".overview")) ?? document;
  here = HELP.filter(([, , needs]) => needs && all(needs, pane).length);
  redrawNow();
  dialog().showModal();
}

const keyList = (entries) =>
  h("dl.keys", entries.map(([keys, text]) => h("div", h("dt", keys.split(" ").map((key) => (key === "…" ? key : h("kbd", key)))), h("dd", text))));

export const help = () =>
  h("dialog", { "aria-labelledby": "help" },
    h("h2", { id: "help" }, "Keyboard"),
    here.length > 0 && [h("h3.dim", "Here"), keyList(here)],
    h("h3.dim", "Everywhere"),
    keyList(HELP.filter(([, , needs]) => !needs)),
    h("details", h("summary", "In other places"), keyList(HELP.filter((entry) => entry[2] && !here.includes(entry)))),
    button("Close", () => dialog().close()));

function step(by) {
  const focused = document.activeElement;
  const near = all("[data-row]", focused.closest(".pane") ?? document);
  const rows = near.length ? near : all("[data-row]");
  const at = rows.indexOf(focused.closest("[data-row]"));
  const next = at < 0 ? (rows.find((row) => row.ariaCurrent) ?? rows[0]) : rows[at + by];
  next?.focus({ preventScroll: true });
  next?.scrollIntoView({ block: "nearest" });
}

// A key that answers acts only inside the chosen request, and only if its button is in sight.
function answer(key) {
  const request = document.activeElement.closest(".request");
  const [control] = request ? all(`[data-answer="${key}"]`, request) : [];
  if (!control) return;
  const { x, y, width, height } = control.getBoundingClientRect();
  if (control.contains(document.elementFromPoint(x + width / 2, y + height / 2))) control.click();
  else control.scrollIntoView({ block: "center" });
}

function press(key) {
  const control = all("[data-key]").findLast((element) => element.dataset.key === key);
  if (control?.matches("input, textarea")) control.focus();
  else control?.click();
  return Boolean(control);
}

export function onKey(event) {
  const { key, target } = event;
  if (event.repeat && key === "Enter" && target.matches("[data-guard]")) event.preventDefault();
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || dialog()?.open) return;
  if (target.matches("input, textarea, select")) {
    if (key === "Escape") (target.closest("[data-row]") ?? target.closest(".pane")?.querySelector(":is(h1, h2)[tabindex]"))?.focus({ preventScroll: true });
    return;
  }
  if (key === "j" || key === "k") step(key === "j" ? 1 : -1);
  else if (event.repeat) return;
  else if (key === "?") showHelp();
  else if (key === "y" || key === "N") answer(key);
  else if (!press(key)) return;
  event.preventDefault();
}
