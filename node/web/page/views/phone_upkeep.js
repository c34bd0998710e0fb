// What a paired phone does while its page is open: it keeps its subscription to Web Push alive, closes the notifications
// of answered requests, and leaves a code for the installed page.

import { get, leaveHandover, path, post } from "../api.js";
import { stored } from "../drafts.js";
import { h } from "../dom.js";
import { link } from "../format.js";
import { worker } from "../notify.js";
import { now, state } from "../state.js";
import { isUnknownRequest } from "./inbox.js";

/** The phone remembers its wish too, because the machine forgets a subscription that has ended. */
const WISH = "hivemesh.push";
const SUBSCRIBE_MS = 30_000;
const RENEW_MS = 600_000;
const HANDOVER_MS = 180_000;
const RETRY_MS = 15_000;
const nextAt = new Map();
let renewalError = null;
let closedFor = null;

export async function phoneState() {
  const manager = (await worker)?.pushManager;
  if (!manager) return {};
  const [{ key, service, finished }, subscription] = await Promise.all([get(path("push")), manager.getSubscription()]);
  const known = service ? (finished ? "finished" : "needs") : "";
  return { manager, key, subscription, known, wish: subscription ? known : "" };
}

// Chromium keeps trying in silence while it cannot reach its push service.
function subscribe(manager, key) {
  const late = Object.assign(new Error("The browser's push service does not answer."), { hint: "Try again on another network." });
  const deadline = new Promise((_, reject) => setTimeout(reject, SUBSCRIBE_MS, late));
  return Promise.race([manager.subscribe({ userVisibleOnly: true, applicationServerKey: key }), deadline]);
}

async function postSubscription({ manager, key, subscription, known }, wish, renewed) {
  // One that the machine does not know has expired, or is bound to another key.
  if (!known) await subscription?.unsubscribe();
  const { endpoint, keys } = (await subscribe(manager, key)).toJSON();
  await post(path("push"), { endpoint, p256dh: keys.p256dh, auth: keys.auth, finished: wish === "finished", renewed });
}

function remember(wish) {
  stored(() => localStorage.setItem(WISH, wish));
  renewalError = null;
}

export async function setPhoneWish(wish) {
  const phone = await phoneState();
  await (wish ? postSubscription(phone, wish, false) : Promise.all([post(path("push", "off")), phone.subscription?.unsubscribe()]));
  remember(wish);
}

// Browsers end and replace subscriptions by themselves.
async function renew() {
  if (window.Notification?.permission !== "granted") return;
  const phone = await phoneState();
  const wish = phone.manager && (phone.known || stored(() => localStorage.getItem(WISH)));
  if (!wish) return;
  await postSubscription(phone, wish, true).then(() => remember(wish), (error) => Promise.reject((renewalError = error)));
}

async function closeAnswered() {
  for (const notification of (await (await worker)?.getNotifications?.()) ?? []) {
    const [view, id] = String(notification.data).split("/");
    if (view === "inbox" && isUnknownRequest(id)) notification.close();
  }
}

async function renewHandover() {
  const { code, valid_s: validS } = await post(path("handover"));
  leaveHandover(code, validS);
}

// Other servers on this host get the cookie too. So only Apple's browsers, which need it, always keep one.
const needsHandover = () => !(navigator.standalone ?? (matchMedia("(display-mode: standalone)").matches || now() - Date.parse(state.me.created_at) > HANDOVER_MS));

function every(periodMs, job) {
  if (now() < nextAt.get(job)) return;
  nextAt.set(job, now() + periodMs);
  job().catch(() => nextAt.set(job, now() + RETRY_MS));
}

/** Do what is due; returns a banner if notifications have stopped. */
export function upkeep() {
  if (state.connection === "live" && !document.hidden) {
    every(RENEW_MS, renew);
    if (needsHandover()) every(HANDOVER_MS, renewHandover);
    if (closedFor !== state.inbox) closeAnswered().catch(reportError);
    closedFor = state.inbox;
  }
  return renewalError && h("p.banner.amber", h("strong", "Notifications may have stopped"), `${renewalError.message} `, h("a", { href: link("inbox", "notifications") }, "Settings"));
}
