// The choice of notifications: by Web Push on a phone, and by the open tab on a desktop.

import { h } from "../dom.js";
import { setTabWish, tabWish } from "../notify.js";
import { resource } from "../resource.js";
import { state } from "../state.js";
import { action, button, heading, loading, problem } from "../widgets.js";
import { phoneState, setPhoneWish } from "./phone_upkeep.js";

const WISHES = [
  ["", "Never"],
  ["needs", "Requests", "When an agent needs me"],
  ["finished", "Requests and results", "Also when an agent has finished"],
];
const NO_PUSH = "This browser cannot get notifications from this page. On an iPhone, choose Share and Add to Home Screen, " +
  "and open HiveMesh from there within 10 minutes. It will be logged in. The page also needs a certificate that the phone trusts, which pairing with --lan does not give.";
let changes = 0;

async function permit() {
  if ((await window.Notification?.requestPermission()) === "granted") return;
  throw Object.assign(new Error("The browser does not allow notifications."), { hint: "Allow them in its settings for this site." });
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
      WISHES.map(([wish, label, about]) => button([h("span", label), about && h("span.hint", about)], () => choose(wish), { "aria-pressed": String(wish === chosen), "aria-disabled": String(setting.blocked) }))),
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
    h("p", "A request first waits 30 seconds for an answer at your desk."),
    h("p.dim", "Notifications go through the push service of this browser's maker, such as Google or Apple. ",
      "It learns the machine's IP address and the time of each one, but cannot read them. Your lock screen may show the start of a command."),
    wishes(value.wish, setPhoneWish),
  ];
}

const ofTab = () => [h("p", "This browser can notify you while the dashboard is open in the background. No other service takes part."), wishes(tabWish(), setTabWish)];

export const notificationsView = () =>
  h("div.pane.narrow", heading("Notifications", h("a.button", { href: "#/inbox", "data-key": "Escape" }, "Done")), state.me?.kind === "device" ? ofPhone() : ofTab());
