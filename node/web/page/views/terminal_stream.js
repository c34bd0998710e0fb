// The live picture of one terminal, and its keys. Keys carry a stamp in the clock of the terminal's machine, which drops
// those that are late or that would answer a prompt that was not drawn yet (node/base/system/late_keys.py).

import { path, pause, post, request } from "../api.js";
import { eachEvent } from "../live.js";
import { redraw, redrawNow } from "../state.js";

const RETRY_MS = 1000;
const SILENT_MS = 5000;
const PAUSE_MS = 1000;
const DRIFT = 0.001;
const DROPS = { late: "they took more than 2 s to arrive", prompt: "a prompt has just appeared", unread: "the program does not read its input" };
const base64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

export class TerminalStream {
  lines = [];
  /** The last frame; null without a connection. */
  frame = null;
  /** Why there is no connection, and why keys were lost. */
  error = null;
  notice = "";
  #stop = new AbortController();
  #heard = null;
  #seenMs = 0;
  #lostAt = -Infinity;
  #waiting = [];

  constructor(terminal, size) {
    Object.assign(this, { terminal, size });
    this.#run();
  }

  close() {
    this.#stop.abort();
  }

  resize(size) {
    if (size.cols === this.size.cols && size.rows === this.size.rows) return;
    this.size = size;
    if (this.frame) post(path("views", this.frame.view, "size"), size).catch(() => {});
  }

  /** Send keys at once or not at all. After a loss they are refused until a pause, since they would continue a command with a gap in it. */
  send(text, paste = false) {
    const { frame } = this;
    const apart = this.error ? "there is no connection to the terminal" : "the terminal was still connecting";
    const obstacle = !frame ? apart : frame.state.ended ? "the program has ended" : frame.read_only;
    if (obstacle) return this.#lose(obstacle);
    if (performance.now() - this.#lostAt < PAUSE_MS && text !== "\x03") return void (this.#lostAt = performance.now());
    this.notice = "";
    this.#lostAt = -Infinity;
    const last = this.#waiting.length > 1 && this.#waiting.at(-1);
    if (last && !last.paste && !paste && last.drops === frame.drops && ![last.text, text].includes("\x03")) last.text += text;
    else if (this.#waiting.push({ text, paste, view: frame.view, typed_ms: this.#remoteMs(), seen_ms: this.#seenMs, drops: frame.drops }) === 1) this.#flush();
  }

  // One request at a time keeps the keys in order.
  async #flush() {
    try {
      for (; this.#waiting.length; this.#waiting.shift()) {
        const { text, view, ...stamp } = this.#waiting[0];
        await post(path("views", view, "keys"), { ...stamp, data_b64: base64(text) });
      }
    } catch (error) {
      this.#waiting = [];
      this.#lose(error.message.replace(/\.$/, ""));
    }
  }

  #lose(why) {
    this.#lostAt = performance.now();
    this.notice = `Keys were not delivered: ${why}. Pause for a second before you continue.`;
    redraw();
  }

  #remoteMs() {
    return this.#heard ? Math.floor(this.#heard.remoteMs + (performance.now() - this.#heard.at) * (1 - DRIFT)) : 0;
  }

  #take(frame) {
    if (frame.view !== this.frame?.view) [this.lines, this.#heard, this.#seenMs] = [[], null, 0];
    else if (frame.drops !== this.frame.drops) this.#lose(DROPS[frame.dropped] ?? "they were dropped on the way");
    if (frame.at_ms >= this.#remoteMs()) this.#heard = { remoteMs: frame.at_ms, at: performance.now() };
    const changed = new Map(frame.lines);
    this.lines = Array.from({ length: frame.state.rows }, (_, y) => changed.get(y) ?? this.lines[y] ?? "");
    Object.assign(this, { frame, error: null });
    redrawNow();
    requestAnimationFrame(() => frame.view === this.frame?.view && (this.#seenMs = Math.max(this.#seenMs, frame.drawn_ms)));
  }

  async #follow() {
    const line = new AbortController();
    let silence = null;
    const url = `${path("terminals", this.terminal, "view")}?cols=${this.size.cols}&rows=${this.size.rows}`;
    try {
      await eachEvent(await request(url, { signal: AbortSignal.any([this.#stop.signal, line.signal]) }), (event, data) => {
        clearTimeout(silence);
        silence = setTimeout(() => line.abort(new Error("The terminal does not answer.")), SILENT_MS);
        if (event === "frame") this.#take(data);
        else if (event === "error") this.error = data;
      });
    } finally {
      clearTimeout(silence);
    }
  }

  async #run() {
    while (!this.#stop.signal.aborted) {
      await this.#follow().catch((error) => (this.error = error));
      if (this.error || !this.frame?.state.ended) this.frame = null;
      redraw();
      await pause(this.error ? 3 * RETRY_MS : RETRY_MS);
    }
  }
}
