"""Catalog of the supported coding agents: where they are installed, their command lines, settings and login files.

An agent in a task loads no settings from the tree. Claude Code reads only the user's, in the task's own home, and Codex
ignores those of a project that is not trusted. ``config.py`` says what is put into that home.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from node.base.agents.config import NOTHING_INSTALLED, Installation
from node.base.messages.agents import AgentSpec

CLAUDE, CODEX = "claude", "codex"
AGENTS = (CLAUDE, CODEX)
KEEPS_BUDGET = frozenset({CLAUDE})
"""Agents that report their cost while they work, so that a budget can be enforced."""

GATE = ".hivemesh-gate"
"""Folder in the task's home with the gate's hook and rules."""
QUESTIONS = "asks"
"""Folder in the task's home for the agent's questions and the answers to them."""
ASKED, ANSWERED = ".asked", ".answered"
HOOK = f"""\
# Writes the agent's permission request to a file that the node reads, and waits for the answer beside it. It prints a decision in every case, as nothing else does.
no() {{
  printf '%s' '{{"hookSpecificOutput":{{"hookEventName":"PermissionRequest","decision":{{"behavior":"deny","message":"nobody could be asked"}}}}}}'
  exit 0
}}
mkdir -p "$HOME/{QUESTIONS}" && cd "$HOME/{QUESTIONS}" || no
name=$$-$(date +%s) left=$(($1 * 5))
cat >"$name" && mv "$name" "$name{ASKED}" || no
while [ ! -e "$name{ANSWERED}" ]; do
  [ "$left" -gt 0 ] || no
  left=$((left - 1))
  sleep 0.2
done
cat "$name{ANSWERED}" || no
rm -f "$name{ASKED}" "$name{ANSWERED}"
"""  # noqa: E501
SERVER = r"""
# MCP server with one tool that never answers. Claude Code requests permissions only if such a tool exists; the hook gives the answer.
while IFS= read -r line; do
  id=$(printf '%s' "$line" | sed -nE 's/.*"id":("[^"]*"|[0-9]+).*/\1/p')
  case $line in
    *'"method":"tools/call"'* | *'"method":"notifications/'*) continue ;;
    *'"method":"initialize"'*)
      found='"result":{"protocolVersion":"2025-06-18","capabilities":{"tools":{}},"serverInfo":{"name":"hivemesh","version":"1"}}' ;;
    *'"method":"tools/list"'*) found='"result":{"tools":[{"name":"person","description":"Asks a person.","inputSchema":{"type":"object"}}]}' ;;
    *) found='"error":{"code":-32601,"message":"not here"}' ;;
  esac
  printf '{"jsonrpc":"2.0","id":%s,%s}\n' "$id" "$found"
done
"""  # noqa: E501
_PROMPT_SERVER = {
    "hivemesh_prompts": {"command": "/bin/sh", "args": ["-c", f'exec /bin/sh "$HOME/{QUESTIONS}/server"']}
}
TOOL_S = 300
"""Time that Codex waits for a call of HiveMesh's tools in a task."""
_Hooks = Mapping[str, Mapping[str, str | int]]

PLACES = (
    ".local/bin",
    ".claude/local/node_modules/.bin",
    ".npm-global/bin",
    ".bun/bin",
    "node_modules/.bin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
    "/home/linuxbrew/.linuxbrew/bin",
)
"""Folders besides PATH where installers put agents; a node started at login often has a shorter PATH than a shell."""


@dataclass(frozen=True, slots=True)
class Agent:
    """Properties of one coding agent.

    Attributes:
        title: Its product name.
        folder: Folder of its files, relative to the home folder.
        folder_variable: Environment variable that sets another folder.
        login: Name of the login file in that folder.
        keys: Variables in the node's environment that may contain an API key, in order of preference; each with the
            variable that passes the key to the agent.
        address: Environment variable that sets another API server.
        server: Address of the default API server.
        install: Command that installs the agent.
        enter: Command that logs the user in.
        leave: Command that logs the user out.
        renew: Arguments for a run that only renews an expired login.
    """

    title: str
    folder: str
    folder_variable: str
    login: str
    keys: tuple[tuple[str, str], ...]
    address: str
    server: str
    install: str
    enter: str
    leave: str
    renew: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class TaskTools:
    """HiveMesh's tools in a task.

    Attributes:
        server: Command of their MCP server; empty if there is only the hook.
        stop: Hook at the end of a turn, which brings mail and the objections to a job's reports.
        call_s: Time that Codex waits for a call.
    """

    server: tuple[str, ...]
    stop: Mapping[str, str | int]
    call_s: int = TOOL_S


KNOWN: Mapping[str, Agent] = {
    CLAUDE: Agent(
        "Claude Code",
        ".claude",
        "CLAUDE_CONFIG_DIR",
        ".credentials.json",
        (
            ("CLAUDE_CODE_OAUTH_TOKEN", "CLAUDE_CODE_OAUTH_TOKEN"),
            ("ANTHROPIC_AUTH_TOKEN", "ANTHROPIC_AUTH_TOKEN"),
            ("ANTHROPIC_API_KEY", "ANTHROPIC_API_KEY"),
        ),
        "ANTHROPIC_BASE_URL",
        "https://api.anthropic.com",
        "npm install -g @anthropic-ai/claude-code",
        "claude",
        "claude auth logout",
        ("auth", "status"),
    ),
    CODEX: Agent(
        "Codex",
        ".codex",
        "CODEX_HOME",
        "auth.json",
        (("CODEX_API_KEY", "CODEX_API_KEY"), ("OPENAI_API_KEY", "CODEX_API_KEY")),
        "OPENAI_BASE_URL",
        "https://api.openai.com/v1",
        "npm install -g @openai/codex",
        "codex login",
        "codex logout",
        ("mcp", "list"),
    ),
}


def command_of(
    spec: AgentSpec,
    program: Sequence[str],
    env: Mapping[str, str],
    cwd: str,
    *,
    gate: Mapping[str, str | int],
    sandboxed: bool,
    resume: str = "",
    tools: TaskTools | None = None,
    after_call: _Hooks | None = None,
    installed: Installation = NOTHING_INSTALLED,
) -> tuple[bytes, ...]:
    """Build the command line that runs an agent without a terminal, with JSON output and the prompt from standard
    input.

    Args:
        spec: The agent's task.
        program: Command that starts the agent, with absolute paths.
        env: Its environment.
        cwd: Directory in which it starts, as it sees it.
        gate: Hook before every tool call. It is an argument, because the agent could change a file of settings.
        sandboxed: The agent runs in a sandbox of HiveMesh; otherwise its own sandbox is used if it has one.
        resume: Id of the conversation to continue; empty starts a new one.
        tools: None if the task has none.
        after_call: Further hooks, by event.
        installed: The configuration from home.

    Returns:
        The arguments. They contain neither the prompt nor secrets.
    """
    hooks, server = {"PreToolUse": gate, **({"Stop": tools.stop} if tools else {})}, tools.server if tools else ()
    hooks |= after_call or {}
    words = (
        _claude(spec, hooks, server, resume, installed)
        if spec.agent == CLAUDE
        else _codex(spec, env, cwd, hooks, tools, resume, installed.options, sandboxed=sandboxed)
    )
    return tuple(word.encode() for word in (*program, *words))


def _claude(spec: AgentSpec, hooks: _Hooks, server: Sequence[str], resume: str, installed: Installation) -> list[str]:
    servers = _PROMPT_SERVER | ({"hivemesh": {"command": server[0], "args": list(server[1:])}} if server else {})
    settings = {
        **installed.fixed_settings,
        "disableAllHooks": False,
        "hooks": {event: [{"hooks": [dict(hook)]}] for event, hook in hooks.items()},
    }
    if server:
        settings["permissions"] = {**settings.get("permissions", {}), "allow": ["mcp__hivemesh"]}
    words = [
        "-p",
        "--output-format",
        "stream-json",
        "--verbose",
        "--setting-sources",
        "user",
        "--permission-mode",
        "acceptEdits",
    ]
    words += [
        "--strict-mcp-config",
        "--mcp-config",
        json.dumps({"mcpServers": servers}),
        "--permission-prompt-tool",
        "mcp__hivemesh_prompts__person",
    ]
    words += [*installed.options, "--settings", json.dumps(settings, ensure_ascii=False)]
    words += ["--model", spec.model] if spec.model else []
    words += ["--effort", spec.effort] if spec.effort else []
    words += ["--max-budget-usd", f"{spec.budget_cents / 100:.2f}"] if spec.budget_cents else []
    return words + (["--resume", resume] if resume else [])


def _codex(
    spec: AgentSpec,
    env: Mapping[str, str],
    cwd: str,
    hooks: _Hooks,
    tools: TaskTools | None,
    resume: str,
    options: Sequence[str],
    *,
    sandboxed: bool,
) -> list[str]:
    words = [
        "exec",
        "--json",
        "--skip-git-repo-check",
        "--sandbox",
        "danger-full-access" if sandboxed else "workspace-write",
    ]
    # Without --cd a resumed conversation runs its commands in the directory of the earlier task, which is gone.
    words += ["--cd", cwd, "-c", 'approval_policy="never"']
    words += ["-c", "check_for_update_on_startup=false", "-c", "analytics.enabled=false"]
    words += ["-c", "features.hooks=true", "-c", codex_hooks(hooks), *options]
    if tools and (server := tools.server):
        command, arguments = (json.dumps(value, ensure_ascii=False) for value in (server[0], server[1:]))
        words += [
            "-c",
            f"mcp_servers.hivemesh={{command={command},args={arguments},tool_timeout_sec={tools.call_s},"
            f'default_tools_approval_mode="approve"}}',
        ]
    words += ["-c", f"openai_base_url={json.dumps(env[KNOWN[CODEX].address])}"] if KNOWN[CODEX].address in env else []
    words += ["--model", spec.model] if spec.model else []
    words += ["-c", f"model_reasoning_effort={json.dumps(spec.effort)}"] if spec.effort else []
    return [*words, *(["resume", resume] if resume else []), "-"]


def codex_hooks(handlers: _Hooks) -> str:
    """Write the setting that gives Codex one hook an event and trusts each by its hash; the option that trusts all
    hooks could also trust the tree's.
    """
    hooks, states = [], []
    for event, handler in handlers.items():
        name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", event).lower()
        identity = {"event_name": name, "hooks": [{**handler, "async": False}]}
        digest = hashlib.sha256(
            json.dumps(identity, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()
        ).hexdigest()
        fields = ",".join(f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in handler.items())
        hooks.append(f"{event}=[{{hooks=[{{{fields}}}]}}]")
        states.append(f'"/<session-flags>/config.toml:{name}:0:0"={{enabled=true,trusted_hash="sha256:{digest}"}}')
    return f"hooks={{{','.join(hooks)},state={{{','.join(states)}}}}}"


def environment_of(agent: str, temporary: str) -> dict[str, str]:
    """Return the agent's additional environment variables; they turn off its telemetry and updates.

    Args:
        agent: Name of the agent.
        temporary: Directory for temporary files, as the agent sees it.
    """
    if agent == CODEX:
        return {}
    switched_on = (
        "DISABLE_TELEMETRY",
        "DISABLE_ERROR_REPORTING",
        "DISABLE_AUTOUPDATER",
        "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC",
    )
    return {
        **dict.fromkeys(switched_on, "1"),
        "CLAUDE_CODE_MCP_TOOL_IDLE_TIMEOUT": "0",
        "CLAUDE_CODE_TMPDIR": temporary,
    }


def key_of(agent: str, own: Mapping[str, str]) -> dict[str, str]:
    """Return the variables with the agent's API key and server address from the node's environment; empty without a
    key.
    """
    known = KNOWN[agent]
    held = next(({name: own[variable]} for variable, name in known.keys if own.get(variable)), {})
    return held | ({known.address: own[known.address]} if held and own.get(known.address) else {})


def home_files(spec: AgentSpec, installed: Installation, wait_s: float, trees: Sequence[str] = ()) -> dict[str, bytes]:
    """Create the files that an agent needs in the task's home: settings, and the hook for permission requests.

    Args:
        spec: The agent's task.
        installed: The configuration from home.
        wait_s: Time to wait for the answer to a permission request, in seconds.
        trees: Further paths of the tree, which the agent may use without asking.

    Returns:
        File contents by path relative to the home.
    """
    if spec.agent != CLAUDE:
        return {}
    folder = KNOWN[CLAUDE].folder
    # The hook stops waiting by itself, long before the agent would end it.
    asks = {
        "type": "command",
        "command": f'exec /bin/sh "$HOME/{QUESTIONS}/ask" {int(wait_s)}',
        "timeout": int(wait_s * 2),
    }
    allow = [*spec.rules, *installed.user_settings.get("permissions", {}).get("allow", ())]
    settings = {
        **installed.user_settings,
        "permissions": {"allow": allow, "additionalDirectories": list(trees)},
        "hooks": {"PermissionRequest": [{"matcher": "", "hooks": [asks]}]},
    }
    return {
        f"{folder}/settings.json": json.dumps(settings).encode(),
        f"{QUESTIONS}/ask": HOOK.encode(),
        f"{QUESTIONS}/server": SERVER.encode(),
    }
