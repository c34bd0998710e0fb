// The paired phones, and the pairing of another one. The node chooses the way and words its risk.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { fetched } from "../resource.js";
import { redraw } from "../state.js";
import { action, armedButton, button, loading, meta, panel, problem } from "../widgets.js";

const CONSENTS = { say: "answer questions and write to agents", manage: "end commands, cancel tasks and resume paused work", start: "start agents and continue sessions", spend: "raise a spending limit that is reached (through a relay, once a day)", edits: "let an agent edit without asking, for one session" };
const ASKED = ["allow_asked", "allow what only your own rules ask about, such as a commit"];
const FULL = ["full", "have agents do anything that your account can (full control)"];
const CHOOSE = ["choose", "pick an agent's choices, wait for a quota, and end its own pauses"];
const WAYS = { direct: "VPN or own certificate", relay: "through the relay", lan: "home network" };
/** The pairing under way, with the consents that are ticked; its number names its requests. */
let pairing = null;
let changes = 0;

function begin(way) {
  pairing = { number: ++changes };
  action(`phone way ${pairing.number}`).run(() => post(path("phones", "way"), way));
}

const closer = (label) => button(label, () => ((pairing = null), changes++, redraw()));

function question(offer, making) {
  const isRelayed = offer.way === "relay";
  pairing.consents ??= { choose: isRelayed, full: !isRelayed };
  const { number, consents } = pairing;
  const guard = `phone ${number}`;
  const tick = ([right, words]) => h("label.consent", { key: right },
    h("input", { type: "checkbox", checked: Boolean(consents[right]), onchange: (event) => ((consents[right] = event.target.checked), redraw()) }),
    `It may also ${words}`);
  const agree = () => making.run(() => post(path("phones"), { ...offer.args, ...consents }));
  return [
    offer.text.map((paragraph) => h("p", paragraph)),
    h("p", "The phone may read your sessions, allow or deny prompts, and pause agents."),
    !isRelayed && tick(FULL),
    [CHOOSE, ...Object.entries(CONSENTS)].filter(([right]) => !consents.full || right === "spend").map(tick),
    isRelayed && tick(ASKED),
    problem(making.error),
    h("div.tools",
      armedButton(guard, "Show the code", agree, { class: "primary", disabled: making.blocked }),
      offer.way === "relay" && button("Only at home", () => begin({ lan: "" }), { disabled: making.blocked }),
      closer("Cancel"),
      making.busy && h("span.dim", { role: "status" }, offer.way === "relay" ? "Getting a certificate…" : "Working…")),
  ];
}

function code(made, phones) {
  const paired = phones.find((one) => one.name === made.name && !one.machine && !pairing.earlier.includes(one.id));
  if (paired) return [h("p", { role: "status" }, `Paired ${paired.name} from ${paired.address}.`), h("div.tools", closer("Done"))];
  if (Date.now() > Date.parse(made.expires_at)) return [h("p", "The code was not used in time."), h("div.tools", closer("Close"))];
  return [
    made.warnings.map((message) => problem({ message })),
    h("a.qr", { href: made.url, onclick: (event) => event.preventDefault() }, h("img", { src: made.qr_code, alt: "QR code for the phone" })),
    h("p", `Scan this with the phone${made.tls ? "" : `, which must be in the same VPN (${made.interface})`}. It works once, for 2 minutes.`),
    made.fingerprint && h("p", "At the browser's warning, compare the certificate's SHA-256 fingerprint: ", h("code", made.fingerprint)),
    h("div.tools", closer("Close")),
  ];
}

function steps(phones) {
  const offering = action(`phone way ${pairing.number}`);
  const making = action(`phone code ${pairing.number}`);
  if (making.result) return code(making.result, phones);
  pairing.earlier = phones.map((one) => one.id);
  if (offering.result) return question(offering.result, making);
  return offering.error ? [problem(offering.error), h("div.tools", closer("Close"))] : loading();
}

function row(phone) {
  const revoking = action(`phone revoke ${phone.id}`);
  const revoke = () => revoking.run(() => post(path("phones", phone.id, "revoke")).then(() => ((pairing = null), changes++)));
  return h("div.tools", { key: phone.id },
    h("b", phone.name), phone.machine && meta(`paired with ${phone.machine}`), phone.full ? meta(WAYS[phone.way], "full control", phone.spend && "may raise limits") : meta(WAYS[phone.way], phone.choose && "may pick choices", phone.say && "may write", phone.manage && "may cancel and resume", phone.start && "may start agents", phone.edits && "may accept edits", phone.spend && "may raise limits", phone.allow_asked && "may allow what your rules ask about"),
    button("Revoke", () => confirm(`End the access of ${phone.name}?`) && revoke(), { class: "danger", disabled: revoking.blocked }),
    problem(revoking.error));
}

export function phonesPanel() {
  const { value: phones = [], error } = fetched(path("phones"), { version: changes, maxAgeMs: pairing ? 1000 : 30_000 });
  return panel("Phones", !pairing && button("Pair a phone", () => begin({})),
    h("div.parts.phones", problem(error), phones.map(row), pairing ? steps(phones) : phones.length === 0 && h("p.dim", "No phone is paired with this machine.")));
}
