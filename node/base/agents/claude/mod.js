// The mod of HiveMesh: submits a person's replies from elsewhere as their prompts. COMMAND asks the node for them.
// To turn it off: hivemesh config set sessions.reply_as_user off

async function submit($, { message, text }) {
  try {
    const result = await $.prompt.submit({ text, asUser: true });
    if (result.drop === undefined) return;
  } catch {}
  // The node then sends it as text.
  await $.process.run(COMMAND, { stdin: JSON.stringify({ failed: message }) });
}

async function listen($) {
  let unread = "";
  for await (const { stream, text } of $.process.spawn({ argv: COMMAND, cwd: "/", input: "{}" })) {
    if (stream !== "stdout") continue;
    const lines = (unread + text).split("\n");
    unread = lines.pop();
    // Not awaited: under an open menu a prompt waits, and the next one must carry its own time all the same.
    for (const line of lines) submit($, JSON.parse(line)).catch(() => {});
  }
}

// A prompt waits in the inbox until somebody is at the terminal, where a change of the focus looks like a key.
async function reportFocus($, focus) {
  const notification = { session_id: await $.session.id(), notification_type: focus };
  await $.process.run(NOTIFY, { stdin: JSON.stringify(notification) });
}

export function register(on) {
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
