// Which sessions have news that this browser has not shown.

import { SEEN } from "./api.js";
import { stored } from "./drafts.js";
import { statusOf } from "./format.js";

const SESSIONS_MAX = 500;
const load = () => stored(() => new Map(JSON.parse(localStorage.getItem(SEEN)))) ?? new Map();
/** The last activity of each session when its conversation was last in sight. */
let seen = load();

addEventListener("storage", () => (seen = load()));

const hasNews = (/** @type {Session} */ row) => Boolean(row.session && row.last_active) && seen.get(row.session) !== row.last_active;
// A session at work always has news.
export const isUnread = (/** @type {Session} */ row) => hasNews(row) && !["working", "ended"].includes(statusOf(row));

export function markRead(/** @type {Session} */ row) {
  if (document.hidden || !hasNews(row)) return;
  seen.delete(row.session);
  seen = new Map([...seen, [row.session, row.last_active]].slice(-SESSIONS_MAX));
  stored(() => localStorage.setItem(SEEN, JSON.stringify([...seen])));
}
