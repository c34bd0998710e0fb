"""Gemini CLI in a task, with an API key.

It reads its settings before ``--skip-trust`` takes effect, so it drops those of the tree with their hooks and servers.
That is observed and not promised, so a test checks it.

Its output is that of ``gemini --output-format stream-json``.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from node.base.agents.credentials import (
    Login,
    LoginSource,
    UnusableSettings,
    key_of,
    merged_settings,
    read_json_settings,
    read_settings_file,
)
from node.base.agents.parts.plugin import at, parse_settings
from node.base.agents.parts.task import Command, Launch, TaskPart
from node.base.agents.registry import plugin_of
from node.base.agents.task_events import (
    AgentFinished,
    AgentText,
    AgentWarning,
    Event,
    ToolUsed,
    as_count,
    as_text,
    describe_use,
    session_started,
    short_line,
)

if TYPE_CHECKING:
    from node.base.agents.config import ConfigFormat

_PROJECT = "task"
"""Name of the folder with its chats, which it would derive from the tree's name."""
_SETTINGS = {
    "security": {"auth": {"selectedType": "gemini-api-key"}, "folderTrust": {"enabled": True}},
    "privacy": {"usageStatisticsEnabled": False},
    "general": {"enableAutoUpdate": False, "enableAutoUpdateNotification": False},
    "advanced": {"ignoreLocalEnv": True},
}
_ASSIGNMENT = re.compile(r"""^[ \t]*(?:export )?(\w+)[ \t]*=[ \t]*["']?([^\s"'#\0]*)""", re.M)
_KEY_METHODS = ("", "gemini-api-key", "oauth-personal")
"""Ways to log in at the server that also takes an API key."""
SYSTEM_FOLDERS = ("/etc/gemini-cli", "/Library/Application Support/GeminiCli")
TEXT_CHARS_MAX = 1 << 20
"""Characters of a message that are joined from its pieces; a longer one is shown in several parts."""


def _stored_variables(source: LoginSource) -> dict[str, str]:
    data = read_settings_file(source.folder, ".env")
    if not data and os.path.isfile(f"{source.home}/.env"):  # A folder of that name is a virtual environment.
        data = read_settings_file(source.home, ".env")
    return dict(_ASSIGNMENT.findall(data.decode("utf-8-sig", "replace")))


def _chosen_method(folder: str, environ: Mapping[str, str]) -> str:
    """Return the way in which Gemini CLI logs in; its settings come before the variables."""
    paths = [f"{system}/system-defaults.json" for system in SYSTEM_FOLDERS]
    paths += [f"{one}/settings.json" for one in (folder, *SYSTEM_FOLDERS)]
    settings: dict[str, Any] = {}
    for path in paths:
        settings = merged_settings(settings, read_json_settings(path, parse_settings))
    auth = at(settings, "security", "auth")
    if method := at(auth, "enforcedType") or at(auth, "selectedType") or settings.get("selectedAuthType"):
        return str(method)
    return "vertex-ai" if environ.get("GOOGLE_GENAI_USE_VERTEXAI") == "true" else ""


class _Task(TaskPart):
    keys = (("GEMINI_API_KEY", "GEMINI_API_KEY"),)
    address = "GOOGLE_GEMINI_BASE_URL"
    server = "https://generativelanguage.googleapis.com"
    domains = ("generativelanguage.googleapis.com",)
    usage_in_transcripts = True
    takes_effort = False
    routes = (r"/v1(beta)?/models/[\w.-]+:(streamG|g)enerateContent",)
    unsafe_files = (".gemini/.env",)
    conversation = f"tmp/{_PROJECT}/chats/session-*-{{session:.8}}.jsonl"
    restored = f"tmp/{_PROJECT}/chats/session-2026-01-01T00-00-{{session:.8}}.jsonl"
    own_files = ("tmp/gemini-*",)

    def login(self, source: LoginSource) -> Login:
        if self.address in (key := key_of(self.keys, self.address, source.environ)):
            return Login(env=key)
        environ = {**_stored_variables(source), **source.environ}
        key = key_of(self.keys, self.address, environ)
        if self.address not in key and (method := _chosen_method(source.folder, environ)) not in _KEY_METHODS:
            raise UnusableSettings(
                f"its settings choose {method[:40]}, which tasks cannot use",
                f"put {self.address} and GEMINI_API_KEY of a server that they may use into ~/.gemini/.env there",
            )
        if key:
            return Login(env=key)
        return Login(why_not="tasks need an API key; put GEMINI_API_KEY=KEY into ~/.gemini/.env there")

    def launch(self, launch: Launch) -> Command:
        words = ["--approval-mode=yolo", "--skip-trust", "--output-format=stream-json"]
        words += [f"--model={launch.spec.model}"] if launch.spec.model else []
        words += [f"--resume={launch.resume}"] if launch.resume else []
        files = plugin_of(launch.spec.agent).gate_files(str(launch.gate["command"]), int(launch.gate["timeout"]))
        settings = {**_SETTINGS, "context": {"includeDirectories": [*launch.trees, *launch.given]}}
        files[".gemini/settings.json"] = json.dumps(settings).encode()
        files[".gemini/projects.json"] = json.dumps({"projects": {launch.start: _PROJECT}}).encode()
        return Command(words, files, {"GEMINI_CLI_HOME": launch.home})

    def environment(self, temporary: str) -> dict[str, str]:
        # A relaunched process would inherit the trust, and so load the tree's settings.
        return {"GEMINI_CLI_NO_RELAUNCH": "true", "GEMINI_CLI_TRUST_WORKSPACE": ""}

    def reader(self) -> Callable[[Any], list[Event]]:
        return Reader().read_line

    def config(self) -> ConfigFormat:
        from node.base.agents.gemini.denials import denials
        from node.base.agents.plain_config import PERMISSIONS, PlainConfig

        return PlainConfig(
            folder=".gemini",
            instructions="GEMINI.md",
            project_instructions=("GEMINI.md",),
            reads_tree=True,
            settings=("settings.json",),
            project_settings=(".gemini/settings.json",),
            project_folder=".gemini",
            model=("model", "name"),
            permissions=("tools.allowed", "tools.exclude", "tools.core", "policyPaths"),
            denials=denials,
            ignored=("ui", "ide", "general", "privacy", "telemetry", "security.auth", "security.folderTrust"),
            others={
                "policies": PERMISSIONS,
                "extensions": "the plugins in",
                **dict.fromkeys(("agents", "commands"), "the subagents and commands in"),
            },
            locked=(".gemini/settings.json", ".gemini/extensions"),
        ).as_format()


class Reader:
    """Converts the lines of one run. A message comes in pieces, and ends at the next event of another kind."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._chars = 0
        self._error = ""

    def read_line(self, found: Any) -> list[Event]:
        """Convert one line."""
        if found["type"] == "message" and found["role"] == "assistant":
            if piece := as_text(found["content"]):
                self._pieces.append(piece)
                self._chars += len(piece)
            if self._chars < TEXT_CHARS_MAX:
                return []
        events, text = self._events(found), "".join(self._pieces).strip()
        self._pieces, self._chars = [], 0
        return [AgentText(text), *events] if text else events

    def _events(self, found: Any) -> list[Event]:
        kind = found["type"]
        if kind == "init":
            return session_started(found["session_id"])
        if kind == "tool_use":
            return [ToolUsed(describe_use(as_text(found["tool_name"]), found.get("parameters")))]
        if kind == "error":
            self._error = short_line(as_text(found["message"]))
            return [AgentWarning(self._error)]
        if kind != "result":
            return []
        error, stats = "", found.get("stats") or {}
        if found["status"] != "success":
            error = as_text((found.get("error") or {}).get("message")) or self._error or "unknown error"
        tokens = as_count(stats.get("input_tokens")), as_count(stats.get("output_tokens"))
        return [AgentFinished(error, "", None, *tokens, 0, kind)]


PART = _Task()
