// Passes the events of pi to the hook, which decides everything. pi loads this anew for each session.

const SOURCES = { startup: "startup", new: "clear" };
const TURN_ENDS = { error: "StopFailure", aborted: "Interrupt" };

const textOf = (parts = []) => parts.flatMap((part) => part.text ?? []).join("\n");
const printable = (text) => text.replace(/(?!\n)[\p{Cc}\p{Cf}]/gu, "\ufffd");

// pi has no permission prompts, so this opens one. The first answer counts, from here or from another machine.
async function ask(context, call, reason) {
  const answered = new AbortController();
  const signal = AbortSignal.any([answered.signal, context.signal].filter(Boolean));
  const { tool_name: tool, tool_input: input } = call;
  const subject = (tool === "bash" ? input.command : input.path) ?? JSON.stringify(input);
  let remote;
  void hook("PermissionRequest", call, signal).then((reply) => {
    if (reply.act !== "allow" && reply.act !== "deny") return;
    remote = reply;
    answered.abort();
  });
  const allowed = await context.ui.confirm(printable(reason), printable(`Allow ${tool}: ${subject}`), { signal });
  answered.abort();
  return remote ?? { act: allowed ? "allow" : "deny", text: "The user did not allow this call." };
}

function refuse(context, text) {
  if (context.hasUI) {
    context.ui.notify(printable(text), "error");
  } else {
    process.stderr.write(`${printable(text)}\n`);
    process.exitCode = 1;
  }
}

export default function (pi) {
  let lessons = "";
  let closed = false;
  let paused = false;
  let idle;
  let turnEnd;

  const sessionOf = ({ sessionManager, cwd, hasUI }) => ({
    session_id: sessionManager.getSessionId(),
    transcript_path: sessionManager.getSessionFile(),
    cwd,
    interactive: hasUI,
  });
  const callOf = ({ toolCallId, toolName, input }, context) => ({
    ...sessionOf(context),
    tool_use_id: toolCallId,
    tool_name: toolName,
    tool_input: input,
  });

  async function waitForMessage(session) {
    if (closed || !session.interactive) return;
    idle?.abort();
    idle = new AbortController();
    const reply = await hook("Idle", { ...session, hook_event_name: "Stop" }, idle.signal);
    if (reply.act === "wake") pi.sendUserMessage(reply.text, { deliverAs: "followUp" });
  }

  pi.on("session_start", async ({ reason }, context) => {
    const session = sessionOf(context);
    const reply = await hook("SessionStart", { ...session, source: SOURCES[reason] ?? "resume" });
    if (reply.act === "teach") lessons = reply.text;
    if (reply.systemMessage && context.hasUI) context.ui.notify(printable(reply.systemMessage), "warning");
    void waitForMessage(session);
  });

  // In the system prompt, they outlast a compaction.
  pi.on("before_agent_start", ({ systemPrompt }) => (lessons ? { systemPrompt: `${systemPrompt}\n\n${lessons}` } : {}));

  pi.on("input", async ({ text }, context) => {
    await turnEnd;
    const reply = await hook("UserPromptSubmit", { ...sessionOf(context), prompt: text });
    if (reply.act === "teach") pi.sendMessage({ customType: "hivemesh", content: reply.text, display: false });
    if (reply.act !== "stop") return { action: "continue" };
    refuse(context, reply.text);
    return { action: "handled" };
  });

  pi.on("tool_call", async (event, context) => {
    const call = callOf(event, context);
    let reply = await hook("PreToolUse", call);
    if (reply.act === "ask") reply = await ask(context, call, reply.text);
    if (reply.ends_turn && !paused && !context.hasUI) refuse(context, reply.text);
    paused = Boolean(reply.ends_turn);
    return reply.act === "deny" ? { block: true, reason: reply.text, terminate: paused } : undefined;
  });

  // pi ignores `terminate` if another call of the same reply has run, and older versions do not know it.
  pi.on("turn_start", (_, context) => void (paused && context.abort()));
  pi.on("agent_start", () => void (paused = false));
  pi.on("cache_warming_decision", () => (paused ? { action: "stop" } : undefined));

  pi.on("tool_result", async (event, context) => {
    const [name, field] = event.isError ? ["PostToolUseFailure", "error"] : ["PostToolUse", "tool_response"];
    const reply = await hook(name, { ...callOf(event, context), [field]: textOf(event.content) });
    return reply.context ? { content: [...event.content, { type: "text", text: reply.context }] } : undefined;
  });

  pi.on("agent_end", async ({ messages }, context) => {
    if (closed) return;
    const session = sessionOf(context);
    const last = messages.findLast(({ role }) => role === "assistant") ?? {};
    const outcome = { last_assistant_message: textOf(last.content), error: last.errorMessage };
    turnEnd = hook(TURN_ENDS[last.stopReason] ?? "Stop", { ...session, ...outcome });
    await turnEnd;
    void waitForMessage(session);
  });

  pi.on("session_shutdown", async ({ reason }, context) => {
    await new Promise(setImmediate); // `pi --print` gets here while the end of its turn is still in a queue.
    closed = true;
    idle?.abort();
    await turnEnd;
    if (reason !== "reload") await hook("SessionEnd", { ...sessionOf(context), reason: SOURCES[reason] ?? reason });
  });
}
