// Keeps the state equal to the node's by its stream of events, and connects again when that breaks.

import { get, path, pause, request } from "./api.js";
import { tabWish } from "./notify.js";
import { now, redraw, state } from "./state.js";

const LISTS = ["sessions", "inbox", "tasks", "peers"];
const OBJECTS = ["status", "topology", "hold"];
const TOPICS = [...LISTS, ...OBJECTS, "lessons", "jobs"];
const SILENCE_MS = 25_000;
/** After a sleep, the browser may try a connection that is dead. */
const FIRST_WORD_MS = 10_000;
const RETRY_MS_MAX = 5000;
const HIDDEN_MS = 5000;
const POLL_MS = 10_000;
const READY_PAUSE_MS = 500;
let running = null;

/** Apply a change to a list. Rows that did not change stay the same objects. */
export function merged(list, { reset, put, drop, order }) {
  const rows = new Map(reset ? [] : (list ?? []).map((row) => [row.key, row]));
  for (const key of drop) rows.delete(key);
  for (const row of put) rows.set(row.key, row);
  return order ? order.map((key) => rows.get(key)).filter(Boolean) : [...rows.values()];
}

let reading = null;

/** Fetch the jobs and results that wait. Other machines are asked for theirs, so one request runs at a time. */
export async function readReady() {
  if (reading) return void (reading.again = true);
  reading = {};
  state.ready = await get(path("ready")).catch(() => state.ready);
  redraw();
  await pause(READY_PAUSE_MS);
  const { again } = reading;
  reading = null;
  if (again && state.connection !== "out") readReady();
}

/** Pass on the server-sent events of a response until it ends; `heard` is called for each piece that arrives. */
export async function eachEvent(response, use, heard) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", read; !(read = await reader.read()).done; ) {
    const messages = (rest + read.value).split("\n\n");
    rest = messages.pop();
    heard?.();
    for (const message of messages) {
      const lines = message.split("\n");
      const value = (name) => lines.find((one) => one.startsWith(`${name}:`))?.slice(name.length + 1).trim();
      if (value("event")) use(value("event"), JSON.parse(value("data")));
    }
  }
}

function take(event, data) {
  // A job with pull requests is listed as ready only while it has no item in the inbox.
  if (["tasks", "jobs", "inbox"].includes(event)) readReady();
  if (LISTS.includes(event)) state[event] = merged(state[event], data);
  else if (OBJECTS.includes(event)) state[event] = data;
  else if (event === "lessons") state.lessonChanges += 1;
  else if (event === "jobs") state.jobChanges += 1;
  else if (event === "ready") state.connection = "live";
}

async function listen(stop) {
  const line = new AbortController();
  const cut = () => line.abort();
  let silence = setTimeout(cut, FIRST_WORD_MS);
  stop.addEventListener("abort", cut, { signal: line.signal });
  try {
    state.me = await get(path("me"), line.signal);
    const response = await request(`${path("events")}?topics=${TOPICS}`, { signal: line.signal });
    const skewMs = Date.parse(response.headers.get("Date")) - Date.now();
    state.skewMs = Math.abs(skewMs) > 5000 ? skewMs : 0;
    await eachEvent(response, (event, data) => (event === "end" ? response.forgetToken() : take(event, data)), () => {
      clearTimeout(silence);
      silence = setTimeout(cut, SILENCE_MS);
      state.heardAt = now();
      redraw();
    });
  } finally {
    clearTimeout(silence);
    cut();
  }
}

async function follow(stop) {
  for (let waitMs = 250; ; waitMs = Math.min(2 * waitMs, RETRY_MS_MAX)) {
    const error = await listen(stop).catch((error) => error);
    if (stop.aborted || state.connection === "out") return;
    if (state.connection === "live") waitMs = 250;
    Object.assign(state, { connection: "lost", refusal: error?.status ? error : null });
    redraw();
    await pause(waitMs);
    if (stop.aborted) return;
  }
}

// A browser has six connections to a host for all its tabs. So a hidden tab gives up its stream, and asks only for what its title and its notifications need.
async function poll(stop) {
  while (!stop.aborted && state.connection !== "out") {
    const inbox = await get(path("inbox")).catch(() => null);
    const sessions = tabWish() === "finished" ? await get(path("sessions")).catch(() => null) : null;
    if (stop.aborted || state.connection === "out") return;
    Object.assign(state, { inbox: inbox ?? state.inbox, sessions: sessions ?? state.sessions, connection: inbox ? "starting" : "lost" });
    redraw();
    await pause(POLL_MS);
  }
}

function start(job) {
  running?.stop.abort();
  running = { job, stop: new AbortController() };
  state.connection = "starting";
  job(running.stop.signal);
  redraw();
}

export const connect = () => start(follow);

setInterval(() => running?.job === follow && state.connection !== "out" && document.hidden && start(poll), HIDDEN_MS);

// No event tells of the jobs of other machines.
setInterval(() => running && !["out", "lost"].includes(state.connection) && readReady(), POLL_MS);

/** Fetch all lists anew. A phone that has slept, however briefly, may hold a stream that is dead. */
export function reconnect() {
  if (running && !document.hidden && state.connection !== "out") connect();
}

document.addEventListener("visibilitychange", reconnect);
addEventListener("online", reconnect);
addEventListener("pageshow", (event) => event.persisted && reconnect());
