// Passes the events of opencode 1 (`server`) and 2 (`setup`) to the hook, which decides everything.

const WAITING_MAX = 8; // Idle sessions of a folder that a message can wake; each takes a process.
const SESSIONS_MAX = 500;
const LESSONS_MAX = 20;
const TOAST_MS = 60_000;

// The sessions of one folder. `api` hides the differences between the two versions.
class Sessions {
  known = new Map();
  idle = new Map();
  dialogs = new Map();

  constructor(cwd, api) {
    this.api = api;
    this.fields = { cwd, interactive: !process.argv.slice(2).includes("run") };
  }

  // A sub-agent has a session of its own in opencode, but not in HiveMesh.
  async get(id) {
    if (!this.known.has(id)) {
      const { parentID, agent } = (await this.api.session(id)) ?? {};
      const fields = parentID
        ? { ...(await this.get(parentID)).fields, agent_id: id, agent_type: agent }
        : { ...this.fields, session_id: id };
      if (!this.known.has(id)) this.known.set(id, { fields, lessons: [], calls: new Map() });
      if (this.known.size > SESSIONS_MAX) this.known.delete(this.known.keys().next().value);
    }
    return this.known.get(id);
  }

  async prompt(id, prompt) {
    const session = await this.get(id);
    session.working = true;
    session.paused = false;
    if (session.fields.agent_id) {
      await hook("SubagentStart", session.fields);
      return;
    }
    session.start ??= await hook("SessionStart", session.fields);
    const reply = await hook("UserPromptSubmit", { ...session.fields, prompt });
    if (reply.act === "stop") throw new Error(reply.text);
    if (reply.act === "teach") session.lessons = [...session.lessons, reply.text].slice(-LESSONS_MAX);
  }

  // Comes before each request to the model. Interrupting at the call would hide the reason of its denial.
  async endIfPaused(id) {
    const session = this.known.get(id);
    if (!session?.paused) return;
    session.paused = false;
    // A sub-agent in the background would outlast its main session.
    await Promise.all([...new Set([session.fields.session_id, id])].map(this.api.interrupt));
  }

  lessons(id) {
    const session = this.known.get(id);
    return session ? [session.start?.text, ...session.lessons].filter(Boolean).join("\n\n") : "";
  }

  async call(session, id, tool, input) {
    const servers = tool.includes("_") ? await this.api.servers() : [];
    const names = servers.map((name) => name.replace(/[^\w-]/g, "_")).filter((name) => tool.startsWith(`${name}_`));
    return { ...session.fields, tool_use_id: id, tool_name: tool, tool_input: input, mcp_server: names.sort().pop() };
  }

  async before(id, callID, tool, input) {
    const session = await this.get(id);
    const call = await this.call(session, callID, tool, input);
    session.working = true;
    const reply = await hook("PreToolUse", call);
    if (reply.ends_turn) {
      session.paused = true;
      this.api.show?.(reply.text);
    }
    if (reply.act === "deny") throw new Error(reply.text);
    // All calls of a script have the script's id, so a dialog could be about any of them.
    session.calls.set(callID, session.calls.has(callID) ? null : call);
  }

  // Returns the text to add to the result.
  async after(id, callID, tool, input, outcome) {
    const session = await this.get(id);
    if (session.calls.get(callID)) session.calls.delete(callID);
    const call = await this.call(session, callID, tool, input);
    const { context } = await hook(outcome.error ? "PostToolUseFailure" : "PostToolUse", { ...call, ...outcome });
    if (outcome.error && context) session.lessons = [...session.lessons, context].slice(-LESSONS_MAX);
    return context;
  }

  async asked(request, callID, action, resources) {
    const session = this.known.get(request.sessionID);
    if (!session) return;
    const open = new AbortController();
    this.dialogs.set(request.id, open);
    const input = request.metadata?.input ?? { description: resources?.join(" ") };
    const call = session.calls.get(callID) ?? (await this.call(session, callID, action, input));
    const reply = await hook("PermissionRequest", call, open.signal);
    this.dialogs.delete(request.id);
    if (reply.act === "allow") await this.api.answer(request, "once");
    if (reply.act === "deny") await this.api.answer(request, "reject", reply.text);
  }

  async ended(id, event) {
    const session = this.known.get(id);
    if (!session?.working) return;
    session.working = false;
    session.calls.clear();
    await hook(session.fields.agent_id ? "SubagentStop" : event, session.fields);
    if (session.fields.agent_id || !this.fields.interactive) return;
    this.stopWaiting(id);
    if (this.idle.size >= WAITING_MAX) this.stopWaiting(this.idle.keys().next().value);
    const waiting = new AbortController();
    this.idle.set(id, waiting);
    const reply = await hook("Idle", { ...session.fields, hook_event_name: "Stop" }, waiting.signal);
    if (reply.act === "wake") await this.api.wake(id, reply.text);
  }

  stopWaiting(id) {
    this.idle.get(id)?.abort();
    this.idle.delete(id);
  }

  close() {
    for (const waiting of [...this.idle.values(), ...this.dialogs.values()]) waiting.abort();
  }
}

// The dialog may have been answered, or the session deleted, while the hook waited.
const inBackground = (work) => void work.catch(() => {});
const textOf = (parts) => (Array.isArray(parts) ? parts.map((part) => part.text ?? "").join("\n") : parts);

async function server({ client, directory }) {
  let servers = [];
  const sessions = new Sessions(directory, {
    session: async (id) => (await client.session.get({ path: { id } })).data,
    servers: async () => servers,
    interrupt: (id) => client.session.abort({ path: { id } }),
    // This version folds the error of a call away.
    show: (message) =>
      inBackground(client.tui.showToast({ body: { message, variant: "warning", duration: TOAST_MS } })),
    answer: ({ sessionID, id }, response) =>
      client.postSessionIdPermissionsPermissionId({ path: { id: sessionID, permissionID: id }, body: { response } }),
    // Without its last agent, a session that only plans would go on with the right to edit.
    wake: (id, text) =>
      client.session.promptAsync({
        path: { id },
        body: { ...sessions.known.get(id)?.choice, parts: [{ type: "text", text }] },
      }),
  });
  return {
    config: async (config) => void (servers = Object.keys(config.mcp ?? {})),
    dispose: async () => sessions.close(),
    "chat.message": async ({ sessionID }, { message, parts }) => {
      (await sessions.get(sessionID)).choice = { agent: message.agent, model: message.model };
      await sessions.prompt(sessionID, textOf(parts));
    },
    "experimental.chat.system.transform": async ({ sessionID }, { system }) => {
      await sessions.endIfPaused(sessionID);
      const text = sessions.lessons(sessionID);
      if (text) system.push(`${system.pop() ?? ""}\n\n${text}`); // Some models take only one system message.
    },
    "tool.execute.before": ({ sessionID, callID, tool }, { args }) => sessions.before(sessionID, callID, tool, args),
    "tool.execute.after": async ({ sessionID, callID, tool, args }, result) => {
      const text = await sessions.after(sessionID, callID, tool, args, { tool_response: result?.output });
      if (text && Array.isArray(result?.content)) result.content.push({ type: "text", text });
      else if (text && result) result.output += `\n\n${text}`;
    },
    event: async ({ event: { type, properties: data } }) => {
      if (type === "permission.asked") {
        inBackground(sessions.asked(data, data.tool?.callID, data.permission, data.patterns));
      } else if (type === "permission.replied") {
        sessions.dialogs.get(data.requestID)?.abort();
      } else if (type === "session.idle") {
        inBackground(sessions.ended(data.sessionID, "Stop"));
      } else if (type === "message.part.updated" && data.part.state?.status === "error") {
        const { sessionID, callID, tool, state } = data.part;
        if (!sessions.known.get(sessionID)?.calls.has(callID)) return;
        inBackground(sessions.after(sessionID, callID, tool, state.input, { error: state.error }));
      }
    },
  };
}

const TURN_ENDS = {
  "session.execution.succeeded": "Stop",
  "session.execution.failed": "StopFailure",
  "session.execution.interrupted": "Interrupt",
};

async function setup(context) {
  if (!context.tool?.hook) return undefined; // opencode 1 calls this too.
  const sessions = new Sessions(context.location.directory, {
    session: (sessionID) => context.session.get({ sessionID }),
    servers: async () => (await context.mcp.list()).data.map(({ name }) => name),
    answer: ({ sessionID, id }, decision, message) =>
      context.permission.reply({ sessionID, requestID: id, decision, message }),
    interrupt: (sessionID) => context.session.interrupt({ sessionID }),
    wake: (sessionID, text) => context.session.prompt({ sessionID, text }),
  });
  await context.tool.hook("execute.before", (call) => sessions.before(call.sessionID, call.id, call.tool, call.input));
  await context.tool.hook("execute.after", async (call) => {
    const content = call.result?.content ?? [];
    const outcome = call.error ? { error: call.error.message } : { tool_response: textOf(content) };
    const text = await sessions.after(call.sessionID, call.id, call.tool, call.input, outcome);
    if (!text || !call.result) return;
    const longer = Array.isArray(content) ? [...content, { type: "text", text }] : `${content}\n\n${text}`;
    call.result = { ...call.result, content: longer };
  });
  await context.session.hook("prompt", ({ sessionID, prompt }) => sessions.prompt(sessionID, prompt.text));
  await context.session.hook("context", async ({ sessionID, system }) => {
    await sessions.endIfPaused(sessionID);
    const text = sessions.lessons(sessionID);
    if (text) system.push({ type: "text", text });
  });
  const unloaded = new AbortController();
  const follow = async () => {
    for await (const { type, data } of context.event.subscribe({ signal: unloaded.signal })) {
      if (type === "permission.asked") inBackground(sessions.asked(data, data.source?.id, data.action, data.resources));
      if (type === "permission.replied") sessions.dialogs.get(data.requestID)?.abort();
      if (type in TURN_ENDS) inBackground(sessions.ended(data.sessionID, TURN_ENDS[type]));
    }
  };
  inBackground(follow());
  return () => {
    unloaded.abort();
    sessions.close();
  };
}

export default { id: "hivemesh", server, setup };
