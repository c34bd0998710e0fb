"""Claude Code in a task. It reads only the user's settings, in the task's own home.

Its output is that of ``claude -p --output-format stream-json``.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from node.base.agents.catalog import HOOK, QUESTIONS
from node.base.agents.claude.errors import stated_cause
from node.base.agents.claude.login import ADDRESS, API_SERVER, KEYS, LOGIN_FILE, claude_settings, find_login
from node.base.agents.claude.provider import provider_name
from node.base.agents.credentials import Login, UnusableSettings
from node.base.agents.parts.task import Command, JobPart, Launch
from node.base.agents.service_errors import Cause
from node.base.agents.task_events import (
    CALLS_MAX,
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ModelReply,
    ToolUsed,
    as_count,
    as_micro,
    as_text,
    describe_use,
    session_started,
)

if TYPE_CHECKING:
    from pathlib import Path

    from node.base.agents.config import ConfigFormat
    from node.base.agents.program_run import ProgramRun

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


class _Task(JobPart):
    keys = KEYS
    address = ADDRESS
    server = API_SERVER
    domains = ("api.anthropic.com",)
    login_file = LOGIN_FILE
    enter = "claude"
    leave = "claude auth logout"
    renew = ("auth", "status")
    keeps_budget = True
    asks_permissions = True
    conversation = "projects/*/{session}.jsonl"
    restored = "projects/kept/{session}.jsonl"
    own_files = ("home/.claude.json*", "tmp/claude-*/started", "tmp/claude-*-cwd", "tmp/claude-*/fswatch-probe-*")
    review_models = ("opus", "sonnet")

    login = staticmethod(find_login)

    def reader(self) -> Callable[[Any], list[Event]]:
        return read_line

    def config(self) -> ConfigFormat:
        from node.base.agents.claude import collect, install, sandbox
        from node.base.agents.config import ConfigFormat
        from node.base.agents.denials import as_rules

        return ConfigFormat(
            collect.denials,
            collect.collect,
            install.install,
            as_rules,
            closed_paths=sandbox.closed_paths,
            is_offline=collect.is_offline,
        )

    def launch(self, launch: Launch) -> Command:
        return Command(_arguments(launch), _home_files(launch))

    def environment(self, temporary: str) -> dict[str, str]:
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

    def secrets(self, login: Login) -> tuple[str, ...]:
        tokens = [json.loads(login.file)["claudeAiOauth"]["accessToken"]] if login.file else []
        return (*super().secrets(login), *tokens)

    async def list_models(self, program: str, environ: Mapping[str, str], folder: Path) -> bytes:
        from node.base.agents.claude.ask import list_models

        return await list_models(program, lambda temporary: {**environ, **self.environment(temporary)})

    async def without_tools(self, program: ProgramRun, login: Login, folder: Path) -> tuple[Sequence[str], str] | None:
        from node.base.agents.claude.ask import without_tools

        return await without_tools(program, login)

    def replaces_keys(self, login: Login) -> bool:
        return bool(login.file or login.env)

    provider_name = staticmethod(provider_name)

    def variables_in_settings(self, folder: Path) -> Mapping[str, str]:
        try:
            return claude_settings(str(folder))[0]
        except UnusableSettings:  # Claude Code ignores such a file too.
            return {}


def _arguments(launch: Launch) -> list[str]:
    """Build the arguments. The hooks are among them, because the agent could change a file of settings."""
    spec, hooks, resume, installed = launch.spec, launch.hooks, launch.resume, launch.installed
    server = launch.tools.server if launch.tools else ()
    servers = _PROMPT_SERVER | ({"hivemesh": {"command": server[0], "args": list(server[1:])}} if server else {})
    settings = {
        **installed.fixed_settings,
        "disableAllHooks": False,
        "hooks": {event: [{"hooks": [dict(hook)]}] for event, hook in hooks.items()},
    }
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


def _home_files(launch: Launch) -> dict[str, bytes]:
    """Create the settings, and the hook for permission requests."""
    from node.base.agents.claude.install import SETTINGS_FILE, UNPROMPTED

    installed, wait_s = launch.installed, launch.wait_s
    rules = UNPROMPTED if launch.unprompted else launch.spec.rules
    # The hook stops waiting by itself, long before the agent would end it.
    asks = {
        "type": "command",
        "command": f'exec /bin/sh "$HOME/{QUESTIONS}/ask" {int(wait_s)}',
        "timeout": int(wait_s * 2),
    }
    allow = [*rules, *installed.user_settings.get("permissions", {}).get("allow", ())]
    settings = {
        **installed.user_settings,
        "permissions": {"allow": allow, "additionalDirectories": list(launch.trees)},
        "hooks": {"PermissionRequest": [{"matcher": "", "hooks": [asks]}]},
    }
    return {
        SETTINGS_FILE: json.dumps(settings).encode(),
        f"{QUESTIONS}/ask": HOOK.encode(),
        f"{QUESTIONS}/server": SERVER.encode(),
    }


def read_line(found: Any) -> list[Event]:
    """Convert one line of the output."""
    kind = found["type"]
    if kind == "assistant":
        return _reply(found)
    if kind == "system" and found["subtype"] == "init":
        return session_started(found["session_id"])
    if kind == "system" and found["subtype"] == "api_retry":
        return [
            AgentWarning(
                f"the model's API failed: {as_text(found.get('error')) or 'unknown error'}; the agent tries again"
            )
        ]
    if kind != "result":
        return []
    models = [one for one in found.get("modelUsage", {}).values() if isinstance(one, dict)] or [{}]
    read = ("inputTokens", "cacheReadInputTokens", "cacheCreationInputTokens")
    error = ""
    if found.get("is_error"):
        errors = found.get("errors")
        error = (
            as_text(found.get("result"))
            or (as_text(errors[0]) if isinstance(errors, list) and errors else "")
            or as_text(found["subtype"])
            or "unknown error"
        )
    denials = found.get("permission_denials")
    return [
        AgentFinished(
            error=error,
            text=as_text(found.get("result")),
            cost_micro=as_micro(found.get("total_cost_usd")),
            input_tokens=sum(as_count(one.get(name)) for one in models for name in read),
            output_tokens=sum(as_count(one.get("outputTokens")) for one in models),
            denials=len(denials) if isinstance(denials, list) else 0,
            kind=as_text(found.get("subtype"))[:100],
            cause=_cause(error, found, found.get("stop_reason")) if error else None,
        )
    ]


def _cause(text: str, found: Any, stop_reason: object) -> Cause | None:
    status = found.get("api_error_status")
    return stated_cause(
        text, error=found.get("error"), api_error=found.get("api_error"), status=status, stop_reason=stop_reason
    )


def _reply(found: Any) -> list[Event]:
    """Parse a reply of the model; of the agent's helpers only the tools are shown, not their text."""
    message = found["message"]
    usage = message.get("usage") or {}
    written = usage.get("cache_creation") or {}
    write_1h = as_count(written.get("ephemeral_1h_input_tokens"))
    write_5m = max(0, as_count(usage.get("cache_creation_input_tokens")) - write_1h)
    tokens = (
        as_count(usage.get("input_tokens")),
        as_count(usage.get("cache_read_input_tokens")),
        write_5m,
        write_1h,
        as_count(usage.get("output_tokens")),
    )
    cause = None if found.get("parent_tool_use_id") else _cause("", found, message.get("stop_reason"))
    events: list[Event] = [ModelReply(as_text(message["id"])[:200], as_text(message["model"])[:200], tokens, cause)]
    for part in message["content"][:CALLS_MAX]:
        if part["type"] == "text" and not found.get("parent_tool_use_id") and as_text(part["text"]).strip():
            events.append(AgentText(as_text(part["text"]).strip()))
        elif part["type"] == "tool_use":
            events.append(ToolUsed(describe_use(as_text(part["name"]), part.get("input"))))
    return events


PART = _Task()
