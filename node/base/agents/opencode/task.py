"""opencode 2 in a task, with one provider. Version 1 runs the tree's plugins whatever it is told, so it is refused.

Its output is that of ``opencode run --format json``, which leaves out the steps of sub-agents.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from mesh.base.errors import Refused
from node.base.agents.credentials import Login
from node.base.agents.opencode.login import ADDRESS, KEY, SETTINGS_FILES, USUAL_KEYS, find_login
from node.base.agents.parts.task import Command, Launch, TaskPart
from node.base.agents.registry import plugin_of
from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    Event,
    ToolUsed,
    as_micro,
    as_text,
    call_failed,
    describe_use,
    session_started,
)

if TYPE_CHECKING:
    from node.base.agents.config import ConfigFormat

_FOLDER = ".config/opencode"
_DOMAINS = {
    "anthropic": "api.anthropic.com",
    "openai": "api.openai.com",
    "google": "generativelanguage.googleapis.com",
    "openrouter": "openrouter.ai",
    "deepseek": "api.deepseek.com",
    "groq": "api.groq.com",
    "mistral": "api.mistral.ai",
    "xai": "api.x.ai",
}
"""Servers of its usual providers. Another one needs an address in its settings, or ``tasks.network_allow``."""


class _Task(TaskPart):
    keys = tuple((variable, KEY) for variable in USUAL_KEYS.values())
    address = ADDRESS
    usage_in_transcripts = True
    routes = ("/chat/completions", "/messages", r"/models/[\w.-]+:(streamG|g)enerateContent")
    oldest_major = 2
    conversation = "opencode.db"
    restored = conversation
    companions = ("-wal",)
    own_files = (f"home/{_FOLDER}", "home/.bun/install/cache", "tmp/opencode*")

    login = staticmethod(find_login)

    def model_domains(self, login: Login) -> tuple[str, ...]:
        # It fetches its list of models from the first two.
        return "models.dev", "opencode.ai", *_DOMAINS.get(login.settings["name"], "").split()

    def works_with_placeholders(self, login: Login) -> bool:
        return ADDRESS in login.env

    def launch(self, launch: Launch) -> Command:
        spec, provider = launch.spec, launch.login.settings["name"]
        # Without a model it could choose a free one, and send the code to a provider that the person does not use.
        if not spec.model.startswith(f"{provider}/"):
            raise Refused(
                f"opencode's tasks on that machine use the provider {provider}; add --model {provider}/MODEL",
                reason="no_login",
            )
        model = f"{spec.model}#{spec.effort}" if spec.effort else spec.model
        words = ["run", "--standalone", "--auto", "--format=json", f"--model={model}", "--title=task"]
        words += [f"--session={launch.resume}"] if launch.resume else []
        files = plugin_of(launch.spec.agent).gate_files(str(launch.gate["command"]), int(launch.gate["timeout"]))
        files[f"{_FOLDER}/opencode.json"] = json.dumps(launch.login.settings["config"]).encode()
        folders = {"XDG_CONFIG_HOME": f"{launch.home}/.config", "XDG_DATA_HOME": f"{launch.home}/.local/share"}
        return Command(words, files, {**launch.login.settings["variables"], **folders})

    def environment(self, temporary: str) -> dict[str, str]:
        return {f"OPENCODE_DISABLE_{what}": "1" for what in ("PROJECT_CONFIG", "AUTOUPDATE")}

    def reader(self) -> Callable[[Any], list[Event]]:
        return Reader().read_line

    def config(self) -> ConfigFormat:
        from node.base.agents.opencode.denials import denials
        from node.base.agents.plain_config import PlainConfig

        names = ("opencode.json", "opencode.jsonc")
        return PlainConfig(
            folder=_FOLDER,
            instructions="AGENTS.md",
            project_instructions=("AGENTS.md",),
            reads_tree=False,
            settings=SETTINGS_FILES,
            project_settings=(*names, *(f".opencode/{name}" for name in names)),
            project_folder=".opencode",
            model=("model",),
            permissions=("permission", "permissions", "tools"),
            denials=denials,
            ignored=("provider", "providers", "theme", "keybinds", "tui", "autoupdate", "share", "server"),
            others={
                **dict.fromkeys(("plugin", "plugins", "tool", "tools"), "the plugins in"),
                **dict.fromkeys(("agent", "agents", "command", "commands"), "the subagents and commands in"),
            },
            locked=(_FOLDER,),
        ).as_format()


class Reader:
    """Converts the lines of one run. There is no result: the run ends with a step that calls no tool."""

    def __init__(self) -> None:
        self._micro = 0

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line."""
        kind, part = found["type"], found.get("part") or {}
        if kind == "step_start":
            return session_started(found["sessionID"])
        if kind == "text":
            return [AgentText(text)] if (text := as_text(part["text"]).strip()) else []
        if kind == "tool_use":
            state = part["state"]
            return [ToolUsed(describe_use(as_text(part["tool"]), state.get("input"))), *call_failed(state.get("error"))]
        if kind == "error":
            error = as_text(found["error"].get("message")) or "unknown error"
            return [*session_started(found.get("sessionID")), self._finished(error)]
        if kind != "step_finish":
            return []
        self._micro += as_micro(part.get("cost")) or 0
        return [] if part.get("reason") == "tool-calls" else [self._finished("")]

    def _finished(self, error: str) -> AgentFinished:
        # It states 0 for a model whose price it does not know.
        return AgentFinished(error, "", self._micro or None, 0, 0, 0, "")


PART = _Task()
