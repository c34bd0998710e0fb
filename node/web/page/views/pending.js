// Messages that wait for their sessions.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { isPaused, sessionTitle } from "../format.js";
import { resource } from "../resource.js";
import { may, state } from "../state.js";
import { action, button, meta, problem } from "../widgets.js";

const AGAIN_MS = 3000;

const waitingFor = async (/** @type {Session} */ { node, session }) => (await get(`${path("messages")}?${new URLSearchParams({ node, session })}`)).messages;
const withdraw = ({ message, node }) => post(path("messages", message, "withdraw"), { node });

/** The end of a conversation. `draw` draws the text of a message. */
export function pendingMessages(/** @type {Session} */ row, draw) {
  if (row.task || row.shared_by || !row.node || row.status === "ended") return null;
  const sent = action(`say sessions ${row.session}`).result;
  const withdrawing = action(`withdraw ${row.session} ${sent?.message}`);
  const version = [row.status, sent?.message, sent?.state, withdrawing.result?.message].join();
  const { value = [] } = resource(`pending ${row.session}`, () => waitingFor(row), { version, maxAgeMs: AGAIN_MS });
  const bubble = (message, at) => h("div.turn.user.pending", { key: message.message },
    draw(message.text),
    message.approval_note && message.approval_note !== value[at + 1]?.approval_note && h("p.hint", `${message.approval_note}.`),
    h("div.tools", meta("Pending", `via ${message.by}`),
      may("say") && button("Withdraw", () => withdrawing.run(() => withdraw(message)), { class: "quiet", disabled: withdrawing.blocked })));
  return [value.map(bubble), problem(withdrawing.error)];
}

/** Show what one session, or each paused one, would get. Returns whether to resume. */
export async function reviewBeforeResume(only) {
  const rows = only ? [only] : state.sessions.filter(isPaused);
  const kept = [];
  for (const row of rows.filter(({ session, stale, task, shared_by }) => session && !stale && !task && !shared_by)) {
    const messages = await waitingFor(row).catch(() => null);
    if (!messages) kept.push(`(${row.name} did not say which messages wait.)`);
    for (const message of messages ?? []) kept.push(`To “${sessionTitle(row)}”: ${message.text}`);
  }
  return !kept.length || confirm(`Resume, and deliver what waits? A message can first be withdrawn in its conversation.\n\n${kept.join("\n\n")}`);
}
