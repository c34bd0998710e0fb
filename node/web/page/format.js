// Numbers, times and names as the page shows them.

import { agentName, now, state } from "./state.js";

export function duration(seconds) {
  const s = Math.max(0, Math.floor(seconds));
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m`;
  return s < 2 * 86400 ? `${Math.floor(s / 3600)}h` : `${Math.floor(s / 86400)}d`;
}

export const age = (time) => (time ? duration((now() - Date.parse(time)) / 1000) : "");
export const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });
export const dayAndClock = (time) =>
  new Date(time).toDateString() === new Date(now()).toDateString() ? clock(time) : `${new Date(time).toLocaleDateString([], { dateStyle: "medium" })}, ${clock(time)}`;
export const counted = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
export const compact = (number) => number.toLocaleString("en", { notation: "compact", maximumFractionDigits: 1 });
export const words = (name) => name.replace("needs_human", "needs_you").replaceAll("_", " ");
export const roundTrip = (ms) => (ms == null ? "" : ms < 1 ? "<1 ms" : `${Math.round(ms)} ms`);
export const cut = (text, max) => (text.length > max ? `${text.slice(0, max - 1).replace(/[\ud800-\udbff]$/, "")}…` : text);

export function dollars(usd) {
  if (usd == null) return "";
  return usd > 0 && usd < 0.005 ? "<$0.01" : usd.toLocaleString("en", { style: "currency", currency: "USD" });
}

/** Format a sum of costs; an approximate one leaves out the use without a price. */
export function spent({ usd, approximate }) {
  if (!approximate) return dollars(usd);
  return usd > 0 ? `${dollars(usd)}+` : "unknown";
}

export function bytes(number) {
  const power = Math.min(3, Math.floor(Math.log10(Math.max(1, number)) / 3));
  return `${+(number / 1000 ** power).toFixed(1)} ${["B", "kB", "MB", "GB"][power]}`;
}

/** Join arguments as a shell would read them. */
export const commandLine = (argv) => argv.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");

/** Build an address of this page. */
export const link = (...parts) => `#/${parts.map((part) => encodeURIComponent(part.toWellFormed?.() ?? part)).join("/")}`;

export const sessionId = (/** @type {Session} */ row) => row.session ?? row.terminal;
export const sessionLink = (/** @type {Session} */ row, ...more) => link("sessions", row.node, sessionId(row), ...more);
// A terminal that nobody has named is called like its program.
const givenName = (/** @type {Session} */ row) => !/^(shell|claude|codex)(-\d+)?$/.test(row.terminal_name) && row.terminal_name;
const ownTitle = (/** @type {Session} */ row) => [givenName(row), row.title].filter(Boolean).join(": ") || row.terminal_name;
const rowsByTitle = new WeakMap();

/** The start of an id that no other listed session has. Codex's ids begin with the time. */
export function shortId(id) {
  const alike = state.sessions.map(sessionId).filter((other) => other !== id && other.startsWith(id.slice(0, 8)));
  return [8, 13, 18].map((length) => id.slice(0, length)).find((start) => !alike.some((other) => other.startsWith(start))) ?? id;
}

/** A title that several sessions have follows the id, since a narrow row loses its end. A running session does not yield to an ended one. */
export function sessionTitle(/** @type {Session} */ row) {
  if (!rowsByTitle.has(state.sessions)) rowsByTitle.set(state.sessions, Map.groupBy(state.sessions, ownTitle));
  const title = ownTitle(row);
  if (!title) return `${agentName(row) ?? "Session"} ${shortId(sessionId(row))}`;
  const isShared = rowsByTitle.get(state.sessions).get(title)?.some((other) => sessionId(other) !== sessionId(row) && (other.status !== "ended" || row.status === "ended"));
  return isShared ? `${shortId(sessionId(row))} ${title}` : title;
}

export const isOver = (/** @type {Task} */ task) => ["done", "failed", "cancelled", "timed_out", "refused", "lost"].includes(task.state);

// The variables of `run --split` would fill the whole title, so a label such as (1/2) stands for them.
const SHARD = /^env HIVEMESH_SHARD=(\d+)\/(\d+) HIVEMESH_SHARD_INDEX=\1 HIVEMESH_SHARD_COUNT=\2$/;

export const shardOf = (/** @type {Task} */ task) => task.argv[1].split("=")[1];
const partsText = (/** @type {Parts} */ { count, done, failed }) => `${done} of ${count} parts done${failed ? `, ${failed} failed` : ""}`;

export function taskTitle(/** @type {Task} */ task) {
  const words = task.argv ?? [];
  const shard = words.length > 4 && SHARD.exec(words.slice(0, 4).join(" "));
  const [label, argv] = shard ? [`(${task.parts ? partsText(task.parts) : shardOf(task)}) `, words.slice(4)] : ["", words];
  return (task.job && task.title) || task.prompt || task.title || label + (argv.length === 3 && argv[0] === "sh" && argv[1] === "-c" ? argv[2] : commandLine(argv));
}

/** Whether a session has changed lines in a copy of its own. In a shared folder they can be anybody's. */
export const hasOwnChanges = (/** @type {Session} */ row) => Boolean(row.apply_on) && row.git?.added + row.git?.removed > 0;

const PAUSES = ["paused", "stopped"];
export const isPaused = (/** @type {Session} */ row) => row.health.some((word) => PAUSES.includes(word));
/** The status that people are shown. A command in the background keeps a session `working` after its turn. */
export const statusOf = (/** @type {Session} */ row) => (row.status === "needs_you" ? row.status : row.stopping ? "stopping" : row.status === "working" && (row.background || isPaused(row)) ? "your_turn" : row.status);
/** The words of a session's health, without the pause while another word stands for it. */
export const healthOf = (/** @type {Session} */ row) => row.health.filter((word) => !(statusOf(row) === "stopping" && PAUSES.includes(word)) && !(word === "paused" && (row.health.includes("at_limit") || row.health.includes("stopped"))))
  .concat(["limit", "lost"].includes(row.cut_short) && !isPaused(row) ? ["cut short"] : []);
