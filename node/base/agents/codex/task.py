"""Codex in a task. It ignores the settings of a project that is not trusted.

Its output is that of ``codex exec --json``.
"""

from __future__ import annotations

import hashlib
import json
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from node.base.agents.codex.login import ADDRESS, KEYS, LOGIN_FILE, SERVER, find_login
from node.base.agents.codex.provider import provider_name
from node.base.agents.credentials import Login
from node.base.agents.parts.plugin import BLOCK_ON_FAILURE
from node.base.agents.parts.task import Command, Handler, JobPart, Launch
from node.base.agents.task_events import (
    CALLS_MAX,
    OWN_TREE,
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_count,
    as_text,
    session_started,
    short_line,
)

if TYPE_CHECKING:
    from pathlib import Path

    from node.base.agents.config import ConfigFormat
    from node.base.agents.program_run import ProgramRun
SHELL_CHARS_MAX = 16_384
"""Characters of a shell command that is shown without its ``sh -c``; a longer one is shown as it is."""


class _Task(JobPart):
    keys = KEYS
    address = ADDRESS
    server = SERVER
    domains = ("api.openai.com", "chatgpt.com")
    login_file = LOGIN_FILE
    enter = "codex login"
    leave = "codex logout"
    renew = ("mcp", "list")
    usage_in_transcripts = True
    may_skip_gate = True
    conversation = "sessions/*/*/*/*{session}.jsonl"
    restored = "sessions/2026/01/01/rollout-2026-01-01T00-00-00-{session}.jsonl"
    own_files = ("tmp/codex-*",)
    review_models = ("gpt-6.2-astra", "gpt-6.2-sol")
    model_names = "gpt|codex|o[0-9]"

    login = staticmethod(find_login)

    def reader(self) -> Callable[[Any], list[Event]]:
        return read_line

    def config(self) -> ConfigFormat:
        from node.base.agents.codex import collect, install, profiles, rules
        from node.base.agents.config import ConfigFormat

        return ConfigFormat(
            collect.denials,
            collect.collect,
            install.install,
            rules.as_rules,
            rules.host_rules,
            closed_paths=profiles.closed_paths,
        )

    def launch(self, launch: Launch) -> Command:
        return Command(_arguments(launch))

    def secrets(self, login: Login) -> tuple[str, ...]:
        found = json.loads(login.file or b"{}")
        held = found.get("tokens") or found
        tokens = (held.get(name) for name in ("access_token", "id_token", "OPENAI_API_KEY"))
        return (*super().secrets(login), *(one for one in tokens if isinstance(one, str)))

    def works_with_placeholders(self, login: Login) -> bool:
        return b'"tokens"' not in login.file  # It reads the account from the token of a ChatGPT login.

    async def list_models(self, program: str, environ: Mapping[str, str], folder: Path) -> bytes:
        from node.base.agents.codex.ask import list_models

        return await list_models(program, environ, folder)

    async def runs_gate(self, program: str, environ: Mapping[str, str]) -> bool:
        from node.base.agents.codex.ask import trusts_hook

        handler: Handler = {"type": "command", "command": "true", "timeout": 60}
        return await trusts_hook(program, environ, codex_hooks({"PreToolUse": handler}))

    provider_name = staticmethod(provider_name)

    async def without_tools(self, program: ProgramRun, login: Login, folder: Path) -> tuple[Sequence[str], str] | None:
        from node.base.agents.codex.ask import without_tools

        return await without_tools(program, login, folder)


def _arguments(launch: Launch) -> list[str]:
    spec, tools, resume, env = launch.spec, launch.tools, launch.resume, {**launch.environ, **launch.login.env}
    words = [
        "exec",
        "--json",
        "--skip-git-repo-check",
        "--sandbox",
        "danger-full-access" if launch.sandboxed else "workspace-write",
    ]
    words += [word for path in launch.writable for word in ("--add-dir", path)]
    # Without --cd a resumed conversation runs its commands in the directory of the earlier task, which is gone.
    words += ["--cd", launch.start, "-c", 'approval_policy="never"']
    words += ["-c", "check_for_update_on_startup=false", "-c", "analytics.enabled=false"]
    words += ["-c", "features.hooks=true", "-c", codex_hooks(launch.hooks), *launch.installed.options]
    if tools and (server := tools.server):
        command, arguments = (json.dumps(value, ensure_ascii=False) for value in (server[0], server[1:]))
        words += [
            "-c",
            f"mcp_servers.hivemesh={{command={command},args={arguments},tool_timeout_sec={tools.call_s},"
            f'default_tools_approval_mode="approve"}}',
        ]
    words += ["-c", f"openai_base_url={json.dumps(env[ADDRESS])}"] if ADDRESS in env else []
    words += ["--model", spec.model] if spec.model else []
    words += ["-c", f"model_reasoning_effort={json.dumps(spec.effort)}"] if spec.effort else []
    return [*words, *(["resume", resume] if resume else []), "-"]


def codex_hooks(handlers: Mapping[str, Handler]) -> str:
    """Write the setting that gives Codex one hook an event and trusts each by its hash; the option that trusts all
    hooks could also trust the tree's.
    """
    hooks, states = [], []
    for event, given in handlers.items():
        # Codex 0.171 leaves this field out of its hash, and would then skip the hook without a word.
        handler = {key: value for key, value in given.items() if key not in BLOCK_ON_FAILURE}
        name = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", event).lower()
        identity = {"event_name": name, "hooks": [{**handler, "async": False}]}
        digest = hashlib.sha256(
            json.dumps(identity, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()
        ).hexdigest()
        fields = ",".join(f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in handler.items())
        hooks.append(f"{event}=[{{hooks=[{{{fields}}}]}}]")
        states.append(f'"/<session-flags>/config.toml:{name}:0:0"={{enabled=true,trusted_hash="sha256:{digest}"}}')
    return f"hooks={{{','.join(hooks)},state={{{','.join(states)}}}}}"


def read_line(found: Any) -> list[Event]:
    """Convert one line of the output."""
    kind = found["type"]
    if kind in ("item.started", "item.completed"):
        return _item(found["item"], begins=kind == "item.started")
    if kind == "thread.started":
        return session_started(found["thread_id"])
    if kind == "error":
        return [AgentWarning(short_line(as_text(found["message"])))]
    if kind == "turn.failed":
        return [AgentFinished(as_text(found["error"]["message"]) or "unknown error", "", None, 0, 0, 0, kind)]
    if kind == "turn.completed":
        usage = found.get("usage") or {}
        return [
            AgentFinished(
                "", "", None, as_count(usage.get("input_tokens")), as_count(usage.get("output_tokens")), 0, kind
            )
        ]
    return []


def _item(item: Any, *, begins: bool) -> list[Event]:
    """Parse a step of Codex: a command is reported when it starts, everything else when it is complete."""
    kind = item["type"]
    if kind == "command_execution":
        return [ToolUsed(short_line(f"$ {_without_shell(as_text(item['command']))}"))] if begins else []
    if begins:
        return []
    if kind == "agent_message":
        return [AgentText(as_text(item["text"]).strip())]
    if kind == "file_change":
        return [
            ToolUsed(short_line(f"{as_text(one['kind'])}: {OWN_TREE.sub('', as_text(one['path']))}"))
            for one in item["changes"][:CALLS_MAX]
        ]
    if kind == "error":
        return [AgentWarning(short_line(as_text(item["message"])))]
    if kind == "mcp_tool_call":
        return [ToolUsed(short_line(f"{as_text(item['server'])}: {as_text(item['tool'])}"))]
    return [ToolUsed(short_line(f"search: {as_text(item['query'])}"))] if kind == "web_search" else []


def _without_shell(command: str) -> str:
    """Remove the ``sh -c`` around a command; a long command is left as it is, because parsing it would take seconds."""
    words = shlex.split(command) if len(command) <= SHELL_CHARS_MAX else []
    return words[2] if len(words) == 3 and words[1] in ("-c", "-lc") else command


PART = _Task()
