// The mod of HiveMesh. It keeps other mods from lifting what the hooks have denied or asked about, and it submits a
// person's replies from elsewhere as their prompts. To turn the latter off:
// hivemesh config set sessions.reply_as_user off

// The calls under way by their id. Each has the function that refuses it, and later the hooks' verdict.
const calls = new Map();
// Replies that must not wait for the turn's end, and have not yet begun a turn of their own.
let urgent = 0;

// The hooks run within this event. Unlike theirs, a denial here is final: it aborts all that runs beneath.
function guard($, event, next) {
  if (urgent && event.agentId === undefined) return { deny: HELD };
  const refused = new Promise((refuse) => calls.set(event.tool_use_id, { refuse, agentId: event.agentId }));
  return Promise.race([next(event), refused]).finally(() => calls.delete(event.tool_use_id));
}

// Ends only with the call: to return sooner would let the other mods decide.
function refuse(call, reason, next) {
  call.refuse({ deny: reason });
  return new Promise((resolve) => next.signal.addEventListener("abort", resolve));
}

// The gate starts a second time only here: another mod would skip the dialog, so the question waits in the inbox.
async function askInInbox($, call, next) {
  let reason = call.verdict.ask;
  call.verdict = undefined;
  try {
    const session = { session_id: await $.session.id(), cwd: await $.session.cwd(), agent_id: call.agentId };
    const stdin = JSON.stringify({ ...session, ...call.fields, lifted_question: reason });
    const reply = JSON.parse((await $.process.run(GATE, { stdin })).stdout).hookSpecificOutput;
    if (reply.permissionDecision === "allow") return;
    reason = reply.permissionDecisionReason;
  } catch {}
  await refuse(call, reason, next);
}

async function afterHooks($, event, next) {
  const verdict = await next(event);
  if (verdict.deny === undefined && verdict.ask === undefined) return verdict;
  const { tool, tool_use_id, ...input } = event;
  const call = calls.get(tool_use_id);
  Object.assign(call, { verdict, fields: { tool_name: tool, tool_use_id, tool_input: input } });
  // Only Claude Code itself opens the dialog of a question, and ends the turn at a pause. So these are left to it,
  // like the denials of other hooks, unless a trial shows that a mod above this one would overrule them.
  if (!verdict.deny?.includes("HiveMesh") || verdict.deny.includes("end your turn")) {
    const trial = await $.tool.check({ tool, input }).catch(() => ({ decision: "allow" }));
    if (trial.decision !== "allow") return verdict;
  }
  if (verdict.deny === undefined) await askInInbox($, call, next);
  else await refuse(call, [verdict.deny, ...(verdict.additionalContext ?? [])].join("\n\n"), next);
  return verdict;
}

// Answers that trial, and overrules the mods beneath this one.
async function afterMods($, event, next) {
  if (next.origin.plugin === $.plugin.name) return { decision: "ask", hook: "PreToolUse" };
  const result = await next(event);
  const call = calls.get(event.tool_use_id);
  if (call?.verdict === undefined || result.decision === "deny") return result;
  if (call.verdict.deny !== undefined) return { decision: "deny", reason: call.verdict.deny };
  if (result.decision === "allow") await askInInbox($, call, next);
  call.verdict = undefined; // After a yes in the dialog, the call may be checked again.
  return result;
}

// Only a prompt that begins a turn counts as the user's, so the running turn ends for it. Between two steps no command
// runs that this would kill.
async function* beforeStep($, event, next) {
  if (urgent && event.agentId === undefined) await $.turn.abort({ turnId: event.turnId });
  return yield* next(event);
}

async function submit($, text, steers) {
  if (steers) urgent += 1;
  try {
    const result = await $.prompt.submit({ text, asUser: true });
    if (result.drop !== undefined) throw new Error(result.drop);
  } finally {
    if (steers) urgent -= 1;
  }
}

async function carryOut($, { message, text, steers, command, args }) {
  const report = (fields) => $.process.run(COMMAND, { stdin: JSON.stringify(fields) });
  try {
    if (!command) return await submit($, text, steers);
    await $.command.run({ command, args });
    // What the command shows stays in the window.
    const { tokens, window } = (await $.session.usage()).context;
    await report({ done: message, output: command === "context" ? `${tokens ?? 0} of ${window} tokens are used` : "" });
  } catch {
    await report({ failed: message });
  }
}

async function listen($) {
  let unread = "";
  for await (const { stream, text } of $.process.spawn({ argv: COMMAND, cwd: "/", input: "{}" })) {
    if (stream !== "stdout") continue;
    const lines = (unread + text).split("\n");
    unread = lines.pop();
    // Not awaited: under an open menu a prompt waits, and the next one must carry its own time all the same.
    for (const line of lines) carryOut($, JSON.parse(line)).catch(() => {});
  }
}

// A prompt waits in the inbox until somebody is at the terminal, where a change of the focus looks like a key.
async function reportFocus($, focus) {
  const notification = { session_id: await $.session.id(), notification_type: focus };
  await $.process.run(NOTIFY, { stdin: JSON.stringify(notification) });
}

export function register(on) {
  on("tool.call", guard);
  on("classic.PreToolUse", afterHooks);
  on("tool.check", afterMods);
  on("turn.step", beforeStep);
  on("state.set", { plugin: "engine", key: "focus" }, async ($, event, next) => {
    await reportFocus($, event.value).catch(() => {});
    return next(event);
  });
  on("session.start", async ($, event, next) => {
    const started = await next(event);
    if (event.isInteractive) listen($).catch(() => {});
    return started;
  });
}
