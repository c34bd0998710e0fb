// The page's copy of the fleet, and the request for a redraw.

export const state = {
  /** "starting", "live", "lost" or "out" (no valid token). */
  connection: "starting",
  /** Time of the last word from the node. */
  heardAt: null,
  /** The node's last refusal of a login or of the stream. */
  refusal: null,
  /** The login has ended without a logout, as by a restart of the node. */
  hasLapsed: false,
  /** The token's kind and rights. */
  me: null,
  /** The parts of the address, as in ["tasks", ID, "diff"]. */
  route: [],
  /** Lists that the node sends at each change; null until the first. */
  status: null,
  sessions: /** @type {Session[]} */ (null),
  inbox: /** @type {InboxItem[]} */ (null),
  tasks: /** @type {Task[]} */ (null),
  peers: /** @type {Peer[]} */ (null),
  topology: null,
  hold: null,
  /** Jobs to accept and results to apply. */
  ready: [],
  /** Counts the node's notices that lessons or jobs have changed. */
  lessonChanges: 0,
  jobChanges: 0,
  /** Milliseconds that the node's clock is ahead of the browser's. */
  skewMs: 0,
};

/** Typed text by the name of its field; it outlives the field. */
export const drafts = new Map();

export const now = () => Date.now() + state.skewMs;
/** Whether this screen can settle an item. A no alone does not, unless the item takes nothing else. */
export const isAnswerable = (/** @type {InboxItem} */ item) => item.actions.some((one) => !one.refused && (one.do !== "deny" || item.actions.length === 1));

/** The one count of all that waits for the person. A phone counts only what it can answer. */
export function waitingCount() {
  if (!state.inbox) return 0;
  if (state.me?.kind !== "device") return state.inbox.length + state.ready.length;
  const answerable = state.inbox.filter(isAnswerable).length;
  if (may("always")) return answerable + state.ready.length;
  return answerable;
}

export const may = (right) => Boolean(state.me?.rights.includes(right));

export const agentName = (/** @type {Session | Task | InboxItem | Step} */ row) => state.me?.agents?.find((agent) => agent.name === row.agent)?.title ?? row.agent;

/** Whether an inbox item is a session's. One of a task, or of an agent that is starting, has only the id of the task or terminal. */
export const belongsTo = (/** @type {InboxItem} */ item, /** @type {Session} */ row) =>
  item.node === row.node && ((Boolean(item.session) && item.session === row.session) || (Boolean(item.task) && [row.task, row.terminal].includes(item.task)));

/** The order of a session's items. A call that was put off, or a problem, must not hide a request that holds the session up. */
export const byUrgency = (/** @type {InboxItem} */ a, /** @type {InboxItem} */ b) => Number(canWait(a)) - Number(canWait(b));
const canWait = (/** @type {InboxItem} */ item) => item.mode === "pass" || item.kind === "problem";

/** The session that `/clear` has begun in place of another. */
export const successorOf = (node, id) => id && state.sessions.find((row) => row.node === node && row.cleared_from === id);

/** A row's machine, with its suffix and state only if another machine has the same name. */
export function machineName(/** @type {Session | Task | InboxItem | Job | Step | Peer} */ row) {
  const namesakes = [state.status?.node, ...(state.peers ?? [])].filter((machine) => machine && machine.name === row.name && (machine.state !== "expelled" || machine.node === row.node));
  if (namesakes.length < 2 || !row.node) return row.name;
  const word = row.node === state.status?.node.id ? "live" : namesakes.find((machine) => machine.node === row.node)?.state;
  return `${row.name}~${row.node.slice(0, 4)} (${word ?? "gone"})`;
}

/** Tells silent machines from their namesakes. Replies have only names, so those that are down are meant. */
export function absentLabels(names) {
  const down = (state.peers ?? []).filter((peer) => names.includes(peer.name) && ["stale", "gone"].includes(peer.state));
  const labels = [...names];
  for (const peer of down) if (labels.includes(peer.name)) labels[labels.indexOf(peer.name)] = machineName(peer);
  return labels;
}

/** A row's project, by the one name that stands for all clones of its repository. */
export function projectName(/** @type {(Session | Task | InboxItem | Job) & Pick<Session, "shared_by">} */ row) {
  const usual = state.status?.project_names ?? {};
  return !row.shared_by && Object.hasOwn(usual, row.project) ? usual[row.project] : row.project;
}

let draw = () => {};
let due = false;

export function onRedraw(callback) {
  draw = callback;
}

/** Redraw soon, once for any number of calls. */
export function redraw() {
  if (due) return;
  due = true;
  setTimeout(() => {
    due = false;
    draw();
  });
}

export const redrawNow = () => draw();
export const away = () => (state.peers ?? []).filter((peer) => peer.mine && peer.roles.join() !== "relay" && ["stale", "gone"].includes(peer.state)).map((peer) => peer.name);
