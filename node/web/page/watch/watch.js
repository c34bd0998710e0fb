// The view of one shared session. All of its texts are an agent's or a stranger's, and become text nodes only.

const KEY = "hivemesh.watch";
const SILENCE_MS = 35_000;
const RETRY_MS = 3_000;
const OVER = "This link has expired or was ended. Ask for a new one.";
const byId = (id) => document.getElementById(id);
let drawn = new Map();

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children.filter(Boolean));
  return made;
}

function diffLine(line) {
  return element("span", { "+": "added", "-": "removed" }[line[0]] ?? "", `${line}\n`);
}

function drawPart(part) {
  if (!part.tool) return element("p", "", part.rewound ? `(rewound) ${part.text}` : part.text);
  const input = Object.entries(part.input ?? {});
  const failed = part.ok === false;
  return element(
    "details", "",
    element("summary", failed ? "failed" : "", `${part.tool}${failed ? ` (${part.outcome ?? "failed"})` : ""} ${input[0]?.[1] ?? part.text}`),
    input.length && element("pre", "", input.map(([name, value]) => `${name}: ${value}`).join("\n")),
    part.diff && element("pre", "", ...part.diff.split("\n").map(diffLine)),
    part.result && element("pre", "", part.result),
  );
}

// Parts that have not changed keep their elements, so that an opened call stays open.
function drawTurns(turns, agent) {
  const before = drawn;
  drawn = new Map();
  const kept = (part) => {
    const key = JSON.stringify(part);
    const node = (!drawn.has(key) && before.get(key)) || drawPart(part);
    drawn.set(key, node);
    return node;
  };
  const follows = innerHeight + scrollY >= document.documentElement.scrollHeight - 80;
  byId("turns").replaceChildren(...turns.map((turn) => {
    const who = { user: "Prompt", assistant: agent }[turn.role] ?? "Note";
    const when = turn.at ? ` · ${new Date(turn.at).toLocaleTimeString()}` : "";
    return element("section", turn.role === "user" ? "user" : "", element("h2", "", who + when), ...turn.parts.map(kept));
  }));
  if (follows) scrollTo(0, document.documentElement.scrollHeight);
}

function draw(/** @type {{state: Session, [other: string]: any}} */ { state, turns, note, expires_at }) {
  byId("title").textContent = state.title ?? "A shared session";
  byId("status").textContent = (state.status ?? "").replace("unknown", "").replaceAll("_", " ");
  byId("status").className = state.status ?? "";
  byId("facts").textContent = [state.project, state.branch, state.model ?? state.agent].filter(Boolean).join(" · ");
  byId("doing").textContent = state.waiting_for ?? state.doing ?? "";
  byId("note").textContent = note ?? "";
  byId("terms").textContent = `Read-only, without recognised secrets. The link ends on ${new Date(expires_at).toLocaleString()}.`;
  drawTurns(turns, state.agent ?? "Agent");
}

function end(note) {
  sessionStorage.removeItem(KEY);
  draw(/** @type {{state: Session, [other: string]: any}} */ { state: {}, turns: [], note });
  byId("terms").textContent = "";
}

// Returns when the link is over; throws when the connection is lost.
async function follow(token) {
  const abort = new AbortController();
  let timer = setTimeout(() => abort.abort(), SILENCE_MS);
  try {
    const reply = await fetch("/api/watch", { headers: { Authorization: `Bearer ${token}` }, signal: abort.signal });
    if (reply.status === 401) return OVER;
    if (!reply.ok) throw new Error((await reply.json()).error.message, { cause: "node" });
    const reader = reply.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = "", piece; !(piece = await reader.read()).done; ) {
      clearTimeout(timer);
      timer = setTimeout(() => abort.abort(), SILENCE_MS);
      const events = (rest + piece.value).split("\n\n");
      rest = events.pop();
      for (const event of events) {
        const [, name, data] = event.match(/^event: ?(.*)\ndata: ?(.*)$/s) ?? [];
        if (name === "session") draw(JSON.parse(data));
        if (name === "end") return OVER;
      }
    }
    throw new Error("closed");
  } finally {
    clearTimeout(timer);
  }
}

async function main() {
  const given = location.hash.match(/^#token=([\w-]+)$/)?.[1];
  if (given) sessionStorage.setItem(KEY, given);
  history.replaceState(null, "", location.pathname);
  const token = sessionStorage.getItem(KEY);
  if (!token) return end("Open the whole link that you were sent, with the part after #.");
  for (;;) {
    try {
      return end(await follow(token));
    } catch (error) {
      byId("note").textContent = error.cause === "node" ? error.message : "No connection: the machine is away, or the link has ended. Trying again…";
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
}

addEventListener("hashchange", () => location.reload());
main();
