"""The plugin for Codex: a local marketplace and the copy in its cache, as ``codex plugin add`` would leave them.

That command is not used, because it also leaves files that cannot be told from Codex's own. Codex stops trusting the
hooks when any file of the copy changes.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from mesh.base.errors import Refused
from node.base.agents.codex import registration as config
from node.base.agents.codex.hook import PART as HOOK
from node.base.agents.codex.managed import MANAGED_CONFIG, REQUIREMENTS, SYSTEM_CONFIG, preference_files
from node.base.agents.parts.plugin import (
    BLOCK_ON_FAILURE,
    PROMPT_TIMEOUT_S,
    TIMEOUT_S,
    PluginPart,
    Problem,
    Starts,
    at,
    file_stamps,
    first_command,
    json_text,
    manifest,
    read_file,
)
from node.base.agents.slash_commands import COMMANDS, END, INSTRUCTION, TRIAGE_ABOUT, triage_text

CALL_S = 660
"""Seconds that Codex waits for one of the tools; then it cancels the call."""
_SOURCE, _LOADED = "hivemesh/plugin", "plugins/cache/hivemesh/hivemesh/{version}"
# Codex warns about a longer time for the last two.
_TIMEOUTS_S = {"PermissionRequest": PROMPT_TIMEOUT_S, "SessionEnd": 3, "Interrupt": 3}
_COUNTED_MAX = 100
_RESTART = "run `codex app-server daemon restart`, which interrupts Codex's running work"
_OUTSIDE = "It needs a local socket, so ask to run it outside the sandbox."


class _Plugin(PluginPart):
    roots = ("hivemesh", "plugins/cache/hivemesh")
    hooks_file = f"{_LOADED}/hooks/hooks.json"
    manifest_file = f"{_SOURCE}/.codex-plugin/plugin.json"
    servers_file = f"{_LOADED}/.mcp.json"
    is_expected = True
    used_sign = "sessions"
    settings_file = "config.toml"
    registration = config
    # In 0.177, `/hooks` of an open session stores no trust in the plugin's files, and shows failing hooks as active.
    trust = 'start a new `codex` and choose "Trust all and continue" (/hooks is not enough)'
    trusted_folders = ("plugins/cache/hivemesh", _SOURCE)

    def files(self, starts: Starts) -> dict[str, str]:
        plugin = {
            "hooks/hooks.json": json_text(self.hooks(starts)),
            ".mcp.json": _servers(starts),
            **_skills(starts.program),
            ".codex-plugin/plugin.json": json_text(manifest(starts.version)),
        }
        entry = {"name": "hivemesh", "source": {"source": "local", "path": "./plugin"}}
        files = {"hivemesh/.agents/plugins/marketplace.json": json_text({"name": "hivemesh", "plugins": [entry]})}
        return files | {f"{folder}/{name}": text for folder in _copies(starts) for name, text in plugin.items()}

    def hooks(self, starts: Starts) -> dict[str, Any]:
        def handler(event: str) -> dict[str, Any]:
            fields = {"type": "command", "command": starts.hook(event), "timeout": _TIMEOUTS_S.get(event, TIMEOUT_S)}
            return fields | BLOCK_ON_FAILURE if event == "PreToolUse" else fields

        return {"hooks": {event: [{"hooks": [handler(event)]}] for event in HOOK.events}}

    def installed_command(self, data: bytes) -> str:
        return first_command(data, "PreToolUse")

    def why_off(self, folder: Path) -> Problem | None:
        if config.has_trust(read_file(folder / self.settings_file) or b""):
            return None
        return Problem(f"the hooks in {folder} are not trusted yet", self.trust)

    def check_consent(self, folder: Path, environ: Mapping[str, str], program: str) -> Problem | None:
        # Codex fills its folder at every start, so it is asked only where it has run.
        if problem := self.why_off(folder):
            return Problem(f"{problem.found}, so Codex skips them", problem.mend)
        hooks = _list_hooks(folder, environ, program)
        if not hooks:
            mend = (
                f"switch on `hooks` and `plugins` under [features] in {folder / self.settings_file}, "
                "or ask your administrator whether managed settings forbid them"
            )
            return Problem("Codex does not load the hooks", mend)
        running = sum(map(_is_running, hooks))
        if running < (wanted := len(HOOK.events)):
            mend = f"{_RESTART}; then {self.trust}" if _serves_other_hooks(folder, hooks) else self.trust
            return Problem(f"Codex trusts and runs only {running} of the {wanted} hooks in {folder}", mend)
        return None

    def count_open_sessions(self, folder: Path) -> int:
        threads = at(_ask_running_server(folder, "thread/loaded/list", {}), "data")
        if not isinstance(threads, list) or len(threads) > _COUNTED_MAX:
            return 0
        count = 0
        for thread in threads:
            about = at(_ask_running_server(folder, "thread/read", {"threadId": thread}), "thread")
            # Codex also loads threads of its own, as for a session's title.
            if at(about, "ephemeral") is False and not at(about, "parentThreadId"):
                count += 1
        return count

    def reload(self, folder: Path) -> None:
        # The server outlives its terminals and keeps the plugin that it has read, so a new `codex` would offer the
        # old hooks for trust. A write without edits makes it read the plugin again, and interrupts no turn.
        _ask_running_server(folder, "config/batchWrite", {"edits": [], "reloadUserConfig": True})

    def trusts_any_hook(self, folder: Path, environ: Mapping[str, str], program: str) -> bool:
        return not self.why_off(folder) and any(map(_is_running, _list_hooks(folder, environ, program)))

    def trust_version(self, folder: Path) -> object:
        managed = [REQUIREMENTS, MANAGED_CONFIG, SYSTEM_CONFIG, *preference_files()]
        return config.hook_settings(read_file(folder / self.settings_file) or b""), file_stamps(managed)


def _list_hooks(folder: Path, environ: Mapping[str, str], program: str) -> list[Any]:
    """Ask Codex for the plugin's hooks that it loads."""
    import trio

    from node.base.agents.codex.server import ask_new_server

    answer = trio.run(ask_new_server, folder, environ, "hooks/list", {"cwds": [str(folder)]}, program)
    return _own_hooks(answer)


def _ask_running_server(folder: Path, method: str, params: dict[str, Any]) -> Any:
    """Ask Codex's background server; None if none runs, or if it refuses."""
    import trio

    from node.base.agents.codex.server import ask_background_server

    try:
        return trio.run(ask_background_server, folder, method, params)
    except Refused:
        return None


def _serves_other_hooks(folder: Path, hooks: list[Any]) -> bool:
    """Tell whether the background server offers other hooks for trust than those in the plugin's files."""
    served = _own_hooks(_ask_running_server(folder, "hooks/list", {"cwds": [str(folder)]}))
    return bool(served) and [at(hook, "currentHash") for hook in served] != [at(hook, "currentHash") for hook in hooks]


def _own_hooks(answer: Any) -> list[Any]:
    listed = at(answer, "data", 0, "hooks")
    return [hook for hook in listed if at(hook, "pluginId") == config.PLUGIN_ID] if isinstance(listed, list) else []


def _is_running(hook: Any) -> bool:
    return at(hook, "enabled") is True and at(hook, "trustStatus") in ("trusted", "managed")


def _copies(starts: Starts) -> tuple[str, str]:
    return _SOURCE, _LOADED.format(version=starts.version)


def _servers(starts: Starts) -> str:
    # Codex would give up a call after a minute, but one may queue for a claim.
    server = {**starts.server, "tool_timeout_sec": CALL_S}
    # It would also ask before mail and claims. The node asks before a call starts work.
    server["default_tools_approval_mode"] = "approve"
    return json_text({"mcpServers": {"hivemesh": server}})


def _skills(program: str) -> dict[str, str]:
    files: dict[str, str] = {}
    for name, (hint, about) in COMMANDS.items():
        command = f"{program} slash {name}"
        run = f"{command} <<'{END}'\n{END}" if hint else f"{command} </dev/null"
        between = f" Put the user's arguments, if any ({hint}), unchanged on a line between the two." if hint else ""
        files |= _skill(name, about, f"Run this command. {_OUTSIDE}{between}\n\n```\n{run}\n```\n\n{INSTRUCTION}")
    return files | _skill("triage", TRIAGE_ABOUT, triage_text(program, f"Run each of these. {_OUTSIDE}"))


def _skill(name: str, about: str, text: str) -> dict[str, str]:
    """Write a skill of Codex that is in no context until the user names it."""
    return {
        f"skills/{name}/SKILL.md": f"---\nname: {name}\ndescription: {about} (HiveMesh)\n---\n{text}",
        f"skills/{name}/agents/openai.yaml": "policy:\n  allow_implicit_invocation: false\n",
    }


PART = _Plugin()
