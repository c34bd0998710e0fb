// The choice of notifications: by Web Push on a phone, and by the open tab on a desktop.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { setTabWish, tabWish, worker } from "../notify.js";
import { resource } from "../resource.js";
import { state } from "../state.js";
import { action, button, heading, loading, problem } from "../widgets.js";

const WISHES = [["", "Never"], ["needs", "When an agent needs me"], ["finished", "When an agent needs me or has finished"]];
const NO_PUSH = "This browser cannot get notifications from this page. On an iPhone, first choose Share and Add to Home Screen. " +
  "The page also needs a certificate that the phone trusts, which pairing with --lan does not give.";
const SUBSCRIBE_MS = 30_000;
let changes = 0;

async function permit() {
  if ((await window.Notification?.requestPermission()) === "granted") return;
  throw Object.assign(new Error("The browser does not allow notifications."), { hint: "Allow them in its settings for this site." });
}

async function phoneState() {
  const manager = (await worker)?.pushManager;
  if (!manager) return {};
  const [{ key, service, finished }, subscription] = await Promise.all([get(path("push")), manager.getSubscription()]);
  const wish = finished ? "finished" : "needs";
  return { manager, key, subscription, wish: service && subscription ? wish : "" };
}

// Chromium keeps trying in silence while it cannot reach its push service.
function subscribe(manager, key) {
  const late = Object.assign(new Error("The browser's push service does not answer."), { hint: "Try again on another network." });
  const deadline = new Promise((_, reject) => setTimeout(reject, SUBSCRIBE_MS, late));
  return Promise.race([manager.subscribe({ userVisibleOnly: true, applicationServerKey: key }), deadline]);
}

async function setPhoneWish(wish) {
  const { manager, key, subscription, wish: before } = await phoneState();
  if (!wish) return Promise.all([post(path("push", "off")), subscription?.unsubscribe()]);
  // One that the machine does not know has expired, or is bound to another key.
  if (!before) await subscription?.unsubscribe();
  const { endpoint, keys } = (await subscribe(manager, key)).toJSON();
  return post(path("push"), { endpoint, p256dh: keys.p256dh, auth: keys.auth, finished: wish === "finished" });
}

function wishes(chosen, set) {
  const setting = action("notifications");
  const choose = (wish) => setting.run(async () => {
    if (wish) await permit();
    await set(wish);
    changes += 1;
  });
  return [
    h("div.tools.options.explained", { role: "group", "aria-label": "Notify me" },
      WISHES.map(([wish, label]) => button(label, () => choose(wish), { "aria-pressed": String(wish === chosen), "aria-disabled": String(setting.blocked) }))),
    setting.busy && h("p.dim", { role: "status" }, "Waiting for the browser…"),
    problem(setting.error),
  ];
}

function ofPhone() {
  const { value, error } = resource("push", phoneState, { version: changes, maxAgeMs: 10_000 });
  if (!value) return problem(error) ?? loading();
  if (!value.manager) return h("p", NO_PUSH);
  return [
    h("p", `While ${state.status.node.name} is awake, it can notify this phone for all your machines, also when this page is closed.`),
    h("p.dim", "Notifications go through the push service of this browser's maker, such as Google or Apple. ",
      "It learns the machine's IP address and the time of each one, but cannot read them. Your lock screen may show the start of a command."),
    wishes(value.wish, setPhoneWish),
  ];
}

const ofTab = () => [h("p", "This browser can notify you while the dashboard is open in the background. No other service takes part."), wishes(tabWish(), setTabWish)];

export const notificationsView = () =>
  h("div.pane.narrow", heading("Notifications", h("a.button", { href: "#/inbox", "data-key": "Escape" }, "Done")), state.me?.kind === "device" ? ofPhone() : ofTab());
