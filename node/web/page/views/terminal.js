// A terminal on the page: its captured lines, and a field that takes the keys.

import { get, path } from "../api.js";
import { h } from "../dom.js";
import { redraw, state } from "../state.js";
import { action, button, problem } from "../widgets.js";
import { keyText } from "./terminal_keys.js";
import { TerminalStream } from "./terminal_stream.js";

const PALETTE = "3a3f4b ff8a80 5ccf8e f2b03d 7fb0ff bda2ff 5fd0d0 d0d4dc 9ba2b0 ffa8a0 86e0ad f7c873 a5c8ff d3c0ff 8ee3e3 ffffff".split(" ");
const ATTRIBUTES = { 1: "bold", 2: "faint", 3: "italic", 4: "underline", 7: "inverse", 8: "hidden", 9: "struck" };
const ENDS = { 22: [1, 2], 23: [3], 24: [4], 27: [7], 28: [8], 29: [9] };
const CELLS_MAX = 1000;
const LOOK_MS = 250;
let stream = null;
let drawn = new Map();
/** The terminal whose scrollback is shown, the one that is to get the focus, and the last one that got it for being new. */
let [scrolled, toFocus, newest] = [];
addEventListener("hashchange", () => ((scrolled = null), redraw()));

function indexed(number) {
  if (number < 16) return `#${PALETTE[number]}`;
  const level = (shift) => [0, 95, 135, 175, 215, 255][Math.floor((number - 16) / shift) % 6];
  return `rgb(${(number < 232 ? [36, 6, 1].map(level) : Array(3).fill(10 * number - 2312)).join()})`;
}

function changed(pen, parameters) {
  const codes = parameters.split(/[;:]/).map(Number);
  while (codes.length) {
    const code = codes.shift();
    const side = Math.floor(code / 10) % 6 === 4 ? "back" : "fore";
    if (code === 0) pen = {};
    else if (code in ATTRIBUTES) pen = { ...pen, [code]: true };
    else if (code in ENDS) pen = { ...pen, ...Object.fromEntries(ENDS[code].map((ended) => [ended, false])) };
    else if (code === 38 || code === 48) pen = { ...pen, [side]: codes.shift() === 5 ? indexed(codes.shift()) : `rgb(${codes.splice(0, 3).join()})` };
    else if ([3, 4, 9, 10].includes(Math.floor(code / 10))) pen = { ...pen, [side]: code % 10 < 8 && indexed((code % 10) + (code >= 90 ? 8 : 0)) };
  }
  return pen;
}

function line(text) {
  let pen = {};
  const runs = text.split(/\x1b\[([0-9;:]*)m/).map((piece, at) => {
    if (at % 2) return void (pen = changed(pen, piece));
    const [fore, back] = [pen.fore || "var(--ink)", pen.back || (pen[7] ? "var(--paper)" : "")];
    const names = Object.keys(ATTRIBUTES).filter((code) => pen[code]).map((code) => ATTRIBUTES[code]);
    return piece && h("span", { class: names.join(" "), style: pen[7] ? { color: back, background: fore } : { color: fore, background: back } }, piece);
  });
  return h("span.block", runs);
}

function sizeOf(screen) {
  const cell = screen.querySelector(".cursor").getBoundingClientRect();
  const cells = (room, one) => Math.max(1, Math.min(CELLS_MAX, Math.floor(room / one)));
  return { cols: cells(screen.clientWidth, cell.width), rows: cells(screen.clientHeight, cell.height) };
}

// A hidden tab gives up its stream, as it does the page's own.
function follow() {
  const screen = !document.hidden && state.connection === "live" && document.querySelector(".screen[data-terminal]");
  if (stream && stream.terminal !== screen?.dataset?.terminal) stream = (stream.close(), redraw(), null);
  if (screen) stream ? stream.resize(sizeOf(screen)) : (stream = new TerminalStream(screen.dataset.terminal, sizeOf(screen)));
}

setInterval(follow, LOOK_MS);

function keyboard(terminal, shown) {
  // The field is drawn before its stream exists, so a key looks that up.
  const send = (...keys) => stream?.terminal === terminal && stream.send(...keys);
  const onkeydown = (event) => {
    event.stopPropagation();
    const text = event.isComposing ? null : keyText(event, shown?.frame?.state.cursor_keys);
    if (text === null || text === "\x16") return;
    event.preventDefault();
    if (text === "\x1d") event.target.closest(".pane").querySelector("h2").focus();
    else send(text);
  };
  const typed = ({ target, isComposing }) => {
    if (isComposing || !target.value) return;
    send(target.value);
    target.value = "";
  };
  const onpaste = (event) => (event.preventDefault(), send(event.clipboardData.getData("text"), true));
  const created = (field) => {
    field.addEventListener("compositionend", (event) => field.oninput(event));
    if (toFocus === terminal) field.focus({ preventScroll: true });
    toFocus = null;
  };
  const { x = 0, y = 0, cursor_visible: visible } = shown?.frame?.state ?? {};
  return h("textarea.cursor", {
    class: visible && "shown", style: { left: `${x}ch`, top: `${y}lh` }, "aria-label": "Keys for the terminal", "data-key": "i",
    autocapitalize: "off", autocomplete: "off", spellcheck: "false", onkeydown, oninput: typed, onpaste, created,
  });
}

// It replaces the live picture and its field, so that no key answers a prompt that is out of sight.
function scrollback(terminal, lines) {
  const leave = () => (([scrolled, toFocus] = [null, terminal]), redraw());
  const onkeydown = (event) => (event.stopPropagation(), event.key === "Escape" && leave());
  const created = (screen) => (screen.focus(), (screen.scrollTop = screen.scrollHeight - 1.5 * screen.clientHeight));
  return [
    h("div.terminal", { key: "scrollback" }, h("div.screen", { tabindex: 0, role: "group", "aria-label": "Scrollback", onkeydown, created }, lines)),
    h("div.below", h("p.hint", "This is earlier output. Esc returns to the terminal."), button("Back", leave)),
  ];
}

/** A terminal that the person has just started takes the keys at once; otherwise they would be the page's shortcuts. */
export function terminalView(terminal, isNew) {
  if (isNew && newest !== terminal) toFocus = newest = terminal;
  const reading = action("scrollback");
  if (scrolled === terminal && reading.result) return scrollback(terminal, reading.result);
  const read = () => ((scrolled = terminal), reading.run(async () => h("pre", (await get(path("terminals", terminal, "scrollback"))).lines.map(line))));
  const shown = stream?.terminal === terminal ? stream : null;
  const lines = shown?.lines ?? [];
  drawn = new Map(lines.map((text) => [text, drawn.get(text) ?? line(text)]));
  const onclick = (event) => getSelection().isCollapsed && event.currentTarget.querySelector(".cursor").focus({ preventScroll: true });
  const hint = !shown?.frame ? "Connecting. Keys are not sent until the picture is there."
    : shown.frame.state.ended ? "The program has ended." : shown.frame.read_only || "Click it or press i to type. Ctrl-] gives the keys back to the dashboard.";
  return [
    problem(shown?.error ?? (scrolled === terminal && reading.error)),
    h("div.terminal", { key: terminal, class: !shown?.frame && "apart", onclick },
      h("div.screen", { "data-terminal": terminal, created: follow }, h("pre", lines.map((text) => drawn.get(text))), keyboard(terminal, shown))),
    h("div.below",
      h("p.hint", { role: "status", class: shown?.notice && "toned red" }, shown?.notice || hint),
      button("Scrollback", read, { disabled: reading.blocked || !shown?.frame?.state.history })),
  ];
}
