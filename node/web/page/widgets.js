// Small parts that several views use.

import { get, path } from "./api.js";
import { withChangesMarked } from "./calls.js";
import { h } from "./dom.js";
import { words } from "./format.js";
import { isArmed } from "./guard.js";
import { resource } from "./resource.js";
import { absentLabels, drafts, redraw, state } from "./state.js";
import { errorText } from "./wording.js";

const ICONS = {
  sessions: "M3 5h18v14H3zM7 10l3 2.5L7 15M13 15h4",
  inbox: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5",
  tasks: "M4 6l1.5 1.5L8 5M4 12l1.5 1.5L8 11M4 18h3M12 6h8M12 12h8M12 18h8",
  machines: "M9.5 3h5v5h-5zM3 16h5v5H3zM16 16h5v5h-5zM10.5 8l-4.5 8M13.5 8l4.5 8M8 18.5h8",
  spend: "M4 20h16M7 16v-4M12 16V5M17 16V9",
  hive: "M12 3l7.8 4.5v9L12 21l-7.8-4.5v-9zM12 9l2.6 1.5v3L12 15l-2.6-1.5v-3z",
  jobs: "M3 10h4v4H3zM17 4h4v4h-4zM17 16h4v4h-4zM7 12h5M17 6h-5v12h5",
  mail: "M3 6h18v12H3zM3 7l9 6 9-6",
  more: "M5 12h.5M12 12h.5M19 12h.5",
  close: "M6 6l12 12M18 6L6 18",
  theme: "M12 4a8 8 0 100 16 8 8 0 000-16v16M12 9h7M12 15h7",
  help: "M3 6h18v12H3zM7 10h.1M12 10h.1M17 10h.1M8 14h8",
  out: "M10 4H5v16h5M15 8l4 4-4 4M19 12H9",
};
const TONES = {
  amber: ["needs_you", "needs_human", "asking", "contested", "held", "ask", "waiting"],
  green: ["working", "running", "starting", "planning", "checking", "live", "approve", "allow"],
  blue: ["your_turn", "done", "mine", "accepted"],
  red: ["stuck", "failed", "lost", "refused", "timed_out", "expelled", "expired", "deny", "denied"],
  violet: ["limited", "stopping", "suggested", "trial"],
};

export const tone = (word) => Object.keys(TONES).find((name) => TONES[name].includes(word)) ?? "grey";
export const icon = (name) => h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": true }, h("path", { d: ICONS[name] }));
export const dot = (word) => h("span.dot", { class: tone(word), "aria-hidden": true });
export const badge = (word, colour = tone(word)) => h("span.badge", { class: colour }, words(word));
export const empty = (title, ...text) => h("div.empty", h("p.strong", title), h("div", text));
// In place of "none": a list that lacks the rows of some machines is never called empty.
export const unheard = (names, what) => names.length > 0 && h("p.hint", `No answer from ${absentLabels(names).join(", ")}; ${what} there may be missing.`);
export const loading = () => h("p.empty", { "aria-busy": true }, "Loading…");
export const problem = (error) => error && h("div.problem", { role: "alert" }, errorText(error));
export const button = (label, onclick, props) => h("button", { type: "button", onclick, ...props }, label);

/** A button that says yes, and so is inert for a moment after it has appeared or moved. */
export const armedButton = (name, label, agree, props) =>
  button(label, () => isArmed(name) && agree(), { "data-guard": name, "aria-disabled": String(!isArmed(name)), ...props });

/** A row of a list that opens an address. */
export const listRow = (look, key, href, chosen, ...cells) =>
  h("li", { key }, h(`a.row.${look}`, { href, "data-row": true, "aria-current": chosen && "true" }, cells));

/** A question of the node, with a button for the yes that is inert at first. */
export const confirmation = (name, text, label, agree) =>
  h("div.parts", problem({ message: text }), h("div.tools", armedButton(name, label, agree)));

/** The lines of a small diff in their colours; the first names the file. */
export function diffLines(text, paint = (line, marked) => marked) {
  const colour = (line, at) => (at === 0 || line.startsWith("@@") ? "dim" : { "+": "added", "-": "removed" }[line[0]]);
  const lines = text.split("\n");
  return lines.length > 2000 ? text : withChangesMarked(lines).map((line, at) => h("span.block", { class: colour(lines[at], at) }, paint(lines[at], line), "\n"));
}

export const changedLines = (/** @type {GitState} */ { added, removed, untracked }) =>
  h("span.number", h("span.toned.green", `+${added} `), h("span.toned.red", `−${removed}`), untracked > 0 && `, ${untracked} untracked`);

/** A line of short facts; empty ones are left out. */
export const meta = (...parts) => h("span.meta", parts.map((part) => part && h("span", part)));

/** Pairs of name and value; those without a value are left out. */
export const facts = (pairs) => h("dl.facts", Object.entries(pairs).map(([name, value]) => value && h("div", h("dt", name), h("dd", value))));

export const heading = (title, ...tools) => h("header.heading", h("h1", { tabindex: -1 }, title), h("div.tools", tools));
export const panel = (title, aside, ...body) => h("section.panel", h("header", h("h2", title), aside), body);

/** A block that scrolls by itself, and so must be reachable by keyboard. */
export const scroller = (label, ...body) => h("div.scroller", { tabindex: 0, role: "group", "aria-label": label }, body);

/** A table; a column whose name begins with ">" is set to the right. */
export function table(label, columns, rows) {
  const side = (at) => columns[at].startsWith(">") && "number";
  return scroller(label, h("table",
    h("thead", h("tr", columns.map((name, at) => h("th", { scope: "col", class: side(at) }, name.replace(">", ""))))),
    h("tbody", rows.map((cells) => h("tr", cells.map((cell, at) => h("td", { class: side(at) }, cell)))))));
}

/** Buttons of which one is chosen; `options` are pairs of value and label. */
export function choice(label, options, chosen, choose) {
  const one = ([value, text]) => button(text, () => (choose(value), redraw()), { "aria-pressed": String(value === chosen) });
  return h("div.choice", { role: "group", "aria-label": label }, options.map(one));
}

export const draft = (name) => drafts.get(name) ?? "";

/** A field whose text is kept under a name. In a text area Ctrl-Enter sends its form. */
export function field(tag, name, props) {
  const oninput = (event) => (drafts.set(name, event.target.value), redraw());
  const onkeydown = (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.repeat) event.target.form?.requestSubmit();
  };
  return h(tag, { key: name, value: draft(name), autocomplete: "off", oninput, onkeydown, ...props });
}

export const form = (name, submit, ...body) => h(`form.${name}`, { onsubmit: (event) => (event.preventDefault(), submit()) }, body);

export function search(name, label) {
  return field("input.search", name, { type: "search", placeholder: "Search", "aria-label": label, "data-key": "/" });
}

/** Keep the rows in whose texts all typed words occur. @template Row */
export function matching(name, /** @type {Row[]} */ rows, /** @type {(row: Row) => any[]} */ texts) {
  const wanted = draft(name).toLowerCase().split(/\s+/).filter(Boolean);
  return wanted.length ? rows.filter((row) => wanted.every((word) => texts(row).join(" ").toLowerCase().includes(word))) : rows;
}

const PAGE_ROWS = 100;
const shownRows = new Map();

/** Draw the first rows of a long list, and a button for more. @template Row */
export function paged(name, /** @type {Row[]} */ rows, /** @type {(rows: Row[]) => any} */ draw) {
  const shown = shownRows.get(name) ?? PAGE_ROWS;
  const more = () => (shownRows.set(name, shown + 2 * PAGE_ROWS), redraw());
  return [draw(rows.slice(0, shown)), rows.length > shown && button(`Show more (${rows.length - shown} left)`, more, { class: "more" })];
}

const actions = new Map();

/** The state of a request that changes something: `busy`, `error`, `result` and what was `sent`. `run` starts it, unless it runs already. */
export function action(name) {
  const last = actions.get(name) ?? {};
  async function run(request, sent) {
    if (actions.get(name)?.busy) return;
    actions.set(name, { busy: true });
    redraw();
    const outcome = await request().then((result) => ({ result }), (error) => ({ error }));
    actions.set(name, { ...outcome, sent });
    if (actions.size > 500) actions.delete(actions.keys().next().value);
    redraw();
  }
  return { ...last, run, blocked: Boolean(last.busy) || state.connection !== "live" };
}

/** Waits for a request and opens the address that `linkOf` makes of its reply, unless the person has gone elsewhere. */
export async function openAfter(request, linkOf) {
  const from = location.hash;
  const reply = await request;
  if (location.hash === from) location.hash = linkOf(reply);
  return reply;
}

const modules = new Map();
const RELOAD_MS = 5000;

/** A browser remembers a failed import, also of a file's own imports, so only a reload tries again. It waits until the node answers, no request runs, and no failure is still to be read. */
function reloadSoon() {
  const isIdle = () => ![...actions.values()].some(({ busy, error }) => busy || (error && document.querySelector(".problem")));
  if (performance.now() > RELOAD_MS) resource("reload", () => get(path("me")).then(() => isIdle() && location.reload()), { maxAgeMs: RELOAD_MS });
}

/** A function of a file in views/ that is fetched when it is first drawn, so that the first view stays small. */
export function lazy(file, name, meanwhile = (text) => h("div.pane", text)) {
  return (...args) => {
    if (!modules.has(file) && state.connection !== "lost") {
      modules.set(file, {});
      import(`./views/${file}.js`).catch((error) => ({ error })).then((module) => (modules.set(file, module), redraw()));
    }
    const module = modules.get(file) ?? {};
    if (module[name]) return module[name](...args);
    // Any other error would come again.
    if (module.error instanceof TypeError) reloadSoon();
    else if (module.error) return meanwhile(problem({ message: `This part of the page could not be loaded: ${module.error.message}` }));
    return meanwhile(loading());
  };
}

/** The pane beside a list, with a link that closes it. */
export function detail({ key, title, close, top, look }, ...body) {
  const closer = h("a.button.quiet", { href: close, "aria-label": "Close", "data-key": "Escape" }, icon("close"));
  const created = (pane) => pane.contains(document.activeElement) || document.activeElement.matches("input, textarea") || pane.querySelector("h2").focus();
  return h("section.pane.detail", { key, class: look, "aria-label": "Detail", created },
    h("h1.unseen.alone", "Detail"),
    h("header", h("div", h("h2", { tabindex: -1 }, title), top), closer),
    body);
}

/** Links to the parts of a detail; `parts` are label, address, whether it is shown, and its key. */
export function tabs(...parts) {
  const one = ([label, href, shown, key]) => h("a.button", { href, "aria-current": shown && "true", "data-key": key }, label);
  return h("div.choice", parts.filter(Boolean).map(one));
}

/** Whether a row lists an action, and if so the node's reason against it, or "". */
export function refusal(/** @type {Session | Task | WorkerMachine} */ row, name) {
  const found = row.actions?.find((one) => one.do === name);
  return found ? (found.refused ?? "") : null;
}
