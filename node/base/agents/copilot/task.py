"""Copilot CLI in a task, with a token or an own provider. It loads no hooks from a folder that is not trusted.

Its output is that of ``copilot --output-format json``, which has no tokens.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from node.base.agents.credentials import Login, LoginSource, UnusableSettings, key_of, read_json_settings
from node.base.agents.parts.plugin import at, parse_settings
from node.base.agents.parts.task import Command, Launch, TaskPart
from node.base.agents.registry import plugin_of
from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_text,
    call_failed,
    describe_use,
    session_started,
    short_line,
)

if TYPE_CHECKING:
    from node.base.agents.config import Collector, ConfigFormat

_DENIED_TOOLS = {"shell": "Bash", "write": "Edit", "edit": "Edit", "read": "Read", "domain": "url"}

_TOKEN = "COPILOT_GITHUB_TOKEN"
"""``GH_TOKEN`` is not taken in its place, because that would open the person's repositories to the task."""
_PROVIDER_KEYS = tuple((name, name) for name in ("COPILOT_PROVIDER_BEARER_TOKEN", "COPILOT_PROVIDER_API_KEY"))
_PLAIN = re.compile(r"COPILOT_(OFFLINE|PROVIDER_(TYPE|WIRE_API|MODEL_ID|WIRE_MODEL|MAX_\w+_TOKENS))|(COPILOT_)?GH_HOST")
"""Variables that describe the provider, and hold no secret."""
_UNSUPPORTED = ("COPILOT_PROVIDER_API_KEY_COMMAND", "COPILOT_PROVIDER_HEADERS")


def _has_own_providers(source: LoginSource) -> bool:
    if source.environ.get("COPILOT_PROVIDER_GHES_HOST"):
        return True
    path = source.environ.get("COPILOT_PROVIDERS_CONFIG", "").strip() or f"{source.folder}/providers.json"
    return bool(read_json_settings(path, parse_settings).get("providers"))


def _denials(_: Collector, layers: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield the denied addresses, and the denials such as ``shell(git push)``."""
    from node.base.agents.config import texts

    for settings in layers:
        yield from (f"url({url})" for url in texts(settings.get("deniedUrls")))
        for entry in texts(at(settings, "permissions", "deny")):
            kind, _bracket, pattern = entry.removesuffix(")").partition("(")
            tool = _DENIED_TOOLS.get(kind.lower(), kind)
            yield f"{tool}(/{pattern})" if pattern.startswith("/") and tool != "Bash" else f"{tool}({pattern})"


class _Task(TaskPart):
    keys = ((_TOKEN, _TOKEN), *_PROVIDER_KEYS)
    address = "COPILOT_PROVIDER_BASE_URL"
    domains = ("githubcopilot.com", "ghe.com")
    usage_in_transcripts = True
    routes = ("/chat/completions",)
    conversation = "session-state/{session}/events.jsonl"
    restored = conversation

    def login(self, source: LoginSource) -> Login:
        own = source.environ
        remedy = f"start its node with {_TOKEN}, or with {self.address} and COPILOT_PROVIDER_API_KEY"
        if own.get(self.address):
            if own.get("COPILOT_PROVIDER_TYPE") == "azure" or any(map(own.get, _UNSUPPORTED)):
                return Login(why_not=f"tasks cannot use Azure, further headers or a command for the key; {remedy}")
            env = key_of(_PROVIDER_KEYS, self.address, own) or {self.address: own[self.address]}
        elif _has_own_providers(source):
            raise UnusableSettings(
                "its providers.json or COPILOT_PROVIDER_GHES_HOST chooses a provider that tasks cannot use",
                f"start its node with {self.address} and COPILOT_PROVIDER_API_KEY",
            )
        elif own.get(_TOKEN):
            env = {_TOKEN: own[_TOKEN]}
        else:
            return Login(why_not=f"tasks need a token or an own provider; {remedy}")
        plain = {name: value for name, value in own.items() if _PLAIN.fullmatch(name)}
        return Login(env=env, model=own.get("COPILOT_MODEL", ""), settings=plain)

    def works_with_placeholders(self, login: Login) -> bool:
        return self.address in login.env

    def launch(self, launch: Launch) -> Command:
        spec = launch.spec
        words = ["--allow-all-tools", "--allow-all-paths", "--allow-all-urls", "--no-ask-user", "--output-format=json"]
        words += ["--disable-client-telemetry", "--no-remote-export", "-C", launch.start]
        words += [f"--model={spec.model}"] if spec.model else []
        words += [f"--reasoning-effort={spec.effort}"] if spec.effort else []
        words += [f"--resume={launch.resume}"] if launch.resume else []
        files = plugin_of(launch.spec.agent).gate_files(str(launch.gate["command"]), int(launch.gate["timeout"]))
        files[".copilot/settings.json"] = b'{"disableAllHooks": false}'
        return Command(words, files, {**launch.login.settings, "COPILOT_HOME": f"{launch.home}/.copilot"})

    def environment(self, temporary: str) -> dict[str, str]:
        # With the value `true`, the second would make it trust the tree.
        return {"COPILOT_AUTO_UPDATE": "false", "COPILOT_ALLOW_ALL": "1"}

    def reader(self) -> Callable[[Any], list[Event]]:
        return Reader().read_line

    def config(self) -> ConfigFormat:
        from node.base.agents.plain_config import PlainConfig

        return PlainConfig(
            folder=".copilot",
            instructions="copilot-instructions.md",
            project_instructions=("AGENTS.md", "CLAUDE.md", ".github/copilot-instructions.md"),
            reads_tree=True,
            settings=("settings.json",),
            project_settings=(".github/copilot/settings.json", ".github/copilot/settings.local.json", ".mcp.json"),
            project_folder=".github",
            model=("model",),
            permissions=("allowedUrls", "deniedUrls", "permissions"),
            denials=_denials,
            ignored=("theme", "banner", "beep", "mouse", "ide", "autoUpdate", "trustedFolders", "statusLine"),
            others={
                "hooks": "the hooks in",
                "agents": "the subagents in",
                **dict.fromkeys(("extensions", "installed-plugins"), "the plugins in"),
                **dict.fromkeys(("mcp.json", "mcp-config.json", "lsp.json", "lsp-config.json"), "the servers in"),
            },
            locked=(".copilot/settings.json", ".copilot/hooks"),
        ).as_format()


class Reader:
    """Converts the lines of one run. The result has only an exit code, so the last error is kept for it."""

    def __init__(self) -> None:
        self._error = ""

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line; of sub-agents only the tools are shown."""
        kind, data = found["type"], found.get("data") or {}
        if kind == "assistant.message" and not (data.get("parentToolCallId") or found.get("agentId")):
            return [AgentText(text)] if (text := as_text(data["content"]).strip()) else []
        if kind == "tool.execution_start":
            return [ToolUsed(describe_use(as_text(data["toolName"]), data.get("arguments")))]
        if kind == "tool.execution_complete":
            return call_failed(data.get("error"))
        if kind == "session.error":
            self._error = short_line(as_text(data["message"]))
            return [AgentWarning(self._error)]
        if kind != "result":
            return []
        error = (self._error or "unknown error") if found["exitCode"] else ""
        return [*session_started(found.get("sessionId")), AgentFinished(error, "", None, 0, 0, 0, kind)]


PART = _Task()
