// A task's output. The page holds one window of it: the end, which grows, or an earlier part.

import { get, path, pause } from "../api.js";
import { h } from "../dom.js";
import { bytes, isOver } from "../format.js";
import { redraw, state } from "../state.js";
import { button, problem } from "../widgets.js";
import { coloured } from "./colours.js";

const WINDOW_BYTES = 128 * 1024;
const BLOCK_CHARS = 8192;
const WAIT_S = 20;
const PAUSE_MS = 100;
const RETRY_MS = 3000;
let shown = null;

class OutputWindow {
  /** `from` is the first offset; a window that follows goes on to the end, and forgets its start. */
  constructor(task, from, follows) {
    Object.assign(this, { id: task.task, attempt: task.attempt, task, follows, stop: new AbortController() });
    this.restart(from);
    this.read();
  }

  restart(from) {
    Object.assign(this, { from, next: from, blocks: [], rest: "", style: {}, decoder: new TextDecoder(), count: this.count ?? 0 });
  }

  add(text, end) {
    this.rest += text;
    while (this.rest.length > BLOCK_CHARS) {
      const length = this.rest.lastIndexOf("\n", BLOCK_CHARS) + 1 || BLOCK_CHARS;
      const element = h("pre", { key: this.count++ }, coloured(this.rest.slice(0, length), this.style));
      this.rest = this.rest.slice(length);
      this.blocks.push({ element, end: end - this.rest.length });
    }
  }

  take({ pieces, gaps, next }) {
    const parts = [...pieces, ...gaps.map((gap) => ({ offset: gap.from, data: `\n[${bytes(gap.to - gap.from)} of output were not kept]\n` }))];
    parts.sort((a, b) => a.offset - b.offset).forEach((piece, at) => {
      const text = piece.data ?? this.decoder.decode(Uint8Array.from(atob(piece.data_b64), (char) => char.charCodeAt(0)), { stream: true });
      this.add(text, parts[at + 1]?.offset ?? next);
    });
    this.next = next;
    while (this.follows && this.blocks.length > 1 && next - this.blocks[0].end > 2 * WINDOW_BYTES) this.from = this.blocks.shift().end;
    this.last = h("pre", { key: this.count }, coloured(this.rest, { ...this.style }));
  }

  async read() {
    const { signal } = this.stop;
    while (!signal.aborted && !this.done && state.connection !== "out") {
      if (this.follows && this.task.output_bytes - this.next > 4 * WINDOW_BYTES) this.restart(this.task.output_bytes - WINDOW_BYTES);
      const waitS = this.follows && !document.hidden ? WAIT_S : 0;
      const reply = await get(`${path("tasks", this.id, "output")}?offset=${this.next}&wait=${waitS}`, signal).catch((error) => ({ error }));
      if (signal.aborted) return;
      this.error = reply.error;
      if (!reply.error) {
        this.take(reply);
        this.done = reply.done || (!this.follows && (!reply.pieces.length || this.next - this.from >= WINDOW_BYTES));
      }
      redraw();
      await pause(reply.error || document.hidden ? RETRY_MS : PAUSE_MS);
    }
  }
}

function open(/** @type {Task} */ task, from, follows) {
  shown?.stop.abort();
  shown = new OutputWindow(task, Math.max(0, from), follows);
  redraw();
}

addEventListener("hashchange", () => {
  if (shown && location.hash !== `#/tasks/${shown.id}`) (shown.stop.abort(), (shown = null));
});

export function outputView(/** @type {Task} */ task) {
  const latest = () => open(task, (task.output_bytes ?? 0) - WINDOW_BYTES, true);
  if (shown?.id !== task.task || shown.attempt !== task.attempt) latest();
  shown.task = task;
  const { from, next, follows, blocks, last, rest, error, done } = shown;
  const total = Math.max(task.output_bytes ?? 0, next);
  const step = (label, to, disabled) => button(label, () => open(task, to, false), { class: "quiet", disabled });
  const nothing = !blocks.length && !rest && h("p.dim", !last && !error && total > 0 ? "Loading…" : done || isOver(task) ? "No output." : "No output yet.");
  return [
    (from > 0 || !follows) && h("div.tools",
      h("span.dim.grow", `${bytes(from)} to ${bytes(next)} of ${bytes(total)}`),
      step("Start", 0, from === 0), step("Earlier", from - WINDOW_BYTES, from === 0), step("Later", next, follows || next >= total),
      button("Latest", latest, { class: "quiet", disabled: follows })),
    problem(error),
    h("div.log.output", { key: follows || `from ${from}`, class: !follows && "from-top", tabindex: 0, role: "group", "aria-label": "Output" },
      h("div", nothing, [...blocks.map((block) => block.element), last])),
  ];
}
