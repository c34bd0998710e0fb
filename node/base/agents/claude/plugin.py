"""The plugin for Claude Code, which loads one below ``skills/`` by itself."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from mesh.base.errors import Usage
from node.base.agents.claude.hook import PART as HOOK
from node.base.agents.claude.managed import PLUGIN_ID, check_managed
from node.base.agents.parts.plugin import (
    BLOCK_ON_FAILURE,
    FILE_BYTES_MAX,
    TIMEOUT_S,
    PluginPart,
    Problem,
    Starts,
    at,
    first_command,
    json_text,
    manifest,
    parse_json,
    read_file,
)
from node.base.agents.say_label import HELD, WAKE_PREFIX, WAKE_SUMMARY
from node.base.agents.slash_commands import COMMANDS, END, INSTRUCTION, TRIAGE_ABOUT, triage_text
from node.base.system.files import read_plain
from node.base.system.processes import start_time

OLDEST = (2, 1, 157)
"""First version of Claude Code that loads a plugin below ``skills/``."""
_ROOT = "skills/hivemesh"
_WAKING = {"asyncRewake": True, "rewakeMessage": WAKE_PREFIX, "rewakeSummary": WAKE_SUMMARY}
_WEEK_S = 7 * 86_400
_OLD_NAMES = {"brain": "gate", "brain-stats": "stats", "auto-insights": "insights"}
"""Names that claudectl has for three of the slash commands."""
_START = """hivemesh_in=$(cat); case $hivemesh_in in *'"rate_limits"'*) printf %s "$hivemesh_in" 2>/dev/null >"""
_THEN = """;; esac; printf '%s\\n' "$hivemesh_in" | eval """
_WRAPPED = re.compile(f"{re.escape(_START)}.*?{re.escape(_THEN)}(.*)", re.DOTALL)


class _Plugin(PluginPart):
    roots = (_ROOT,)
    hooks_file = f"{_ROOT}/hooks/hooks.json"
    mod_file = f"{_ROOT}/hooks/mod.js"
    manifest_file = f"{_ROOT}/.claude-plugin/plugin.json"
    servers_file = f"{_ROOT}/.mcp.json"
    is_expected = True
    used_sign = "projects"
    has_status_line = True

    def files(self, starts: Starts) -> dict[str, str]:
        mod = Path(__file__).with_name("mod.js").read_text("utf-8")
        events = {"COMMAND": "Listen", "NOTIFY": "Notification", "GATE": "PreToolUse"}
        head = "".join(f"const {name} = {json.dumps(starts.hook_argv(event))};\n" for name, event in events.items())
        head += f"const HELD = {json.dumps(HELD)};\n"
        return {
            # The mod comes first, so that it exists when the hooks' file names it. Versions without mods skip that key.
            self.mod_file: f"{head}\n{mod}",
            self.hooks_file: json_text(self.hooks(starts) | {"modules": ["./mod.js"]}),
            self.servers_file: json_text({"mcpServers": {"hivemesh": starts.server}}),
            **{f"{_ROOT}/{name}": text for name, text in _command_files(starts.program).items()},
            self.manifest_file: json_text(manifest(starts.version)),
        }

    def hooks(self, starts: Starts) -> dict[str, Any]:
        hooks = {event: [_handler(starts, event)] for event in HOOK.events}
        waiter = hooks.pop("Idle")
        # A wake-up uses the waiter up, and no Stop follows a turn that the gate or the user ends.
        for event in ("SessionStart", "UserPromptSubmit", "Stop"):
            hooks[event] += waiter
        return {"hooks": {event: [{"hooks": handlers}] for event, handlers in hooks.items()}}

    def installed_command(self, data: bytes) -> str:
        return first_command(data, "PreToolUse")

    def why_off(self, folder: Path) -> Problem | None:
        path = folder / self.settings_file
        settings = parse_json(read_file(path))
        if at(settings, "disableAllHooks") is True:
            return Problem(f"{path} switches all hooks off", "delete disableAllHooks there")
        if at(settings, "enabledPlugins", PLUGIN_ID) is False:
            return Problem(f"{path} switches the plugin off", f"claude plugin enable {PLUGIN_ID}")
        return check_managed(folder)

    def needs_root(self, folder: Path) -> bool:
        # Each running session has a file there that is named by its process.
        names = (path.stem for path in folder.glob("sessions/*.json"))
        return any(start_time(int(name)) for name in names if re.fullmatch("[0-9]{1,9}", name))

    def check_consent(self, folder: Path, environ: Mapping[str, str], program: str) -> Problem | None:
        return self.why_off(folder) or _check_version(environ, program)

    def project_switch(self, project: Path) -> tuple[Path, str] | None:
        for name in ("settings.local.json", "settings.json"):  # The first that has the key wins.
            path = project / ".claude" / name
            value = at(parse_json(read_plain(path, FILE_BYTES_MAX, follow=True)), "disableAllHooks")
            if value is not None:
                return (path, "disableAllHooks") if value is True else None
        return None

    def with_status_line(self, data: bytes | None, saved_input: str | None) -> bytes | None:
        """Edit the content of ``settings.json``; it is returned as it is if nothing changes.

        The status line is the only place where a session tells its quota before that is used up. A plugin cannot have
        one, so the command stands in the person's settings. It is plain shell that saves its input for the node and
        then runs the person's own command, so that one keeps working whatever becomes of HiveMesh.

        Args:
            data: The content; None if there is no such file.
            saved_input: The file in which the status line saves its input; None leaves only the person's own.

        Raises:
            Usage: The settings, or their status line, are not as Claude Code expects them.
        """
        if saved_input is None and b"hivemesh_in=" not in (data or b""):
            return data
        try:
            text = (data or b"").decode("utf-8-sig").strip() or "{}"
            settings = json.loads(text)
            line = settings.get("statusLine") or {"type": "command"}
            own = before = line.get("command", "")
            if wrapped := _WRAPPED.fullmatch(before):
                [own] = shlex.split(wrapped[1])
        except (ValueError, TypeError, AttributeError, RecursionError):
            raise Usage("it is not JSON with a valid statusLine", hint="correct that file") from None
        command = f"{_START}{shlex.quote(saved_input)}{_THEN}{shlex.quote(own)}" if saved_input else own
        if command == before:
            return data
        settings["statusLine"] = line | {"command": command}
        if not command:
            del settings["statusLine"]
        # This is how Claude Code writes the file.
        return json.dumps(settings, indent=2, ensure_ascii=False).encode(errors="backslashreplace") + b"\n"


def _handler(starts: Starts, event: str) -> dict[str, Any]:
    command = starts.hook(event, wakes=event == "SessionEnd")  # See node.hooks.stop_reason.
    timeout_s = _WEEK_S if event in ("PermissionRequest", "Elicitation", "Idle") else TIMEOUT_S
    handler = {"type": "command", "command": command, "timeout": timeout_s}
    if event == "PreToolUse":
        handler |= BLOCK_ON_FAILURE
    if event == "Elicitation":
        handler["statusMessage"] = "An MCP server has a question. Press an arrow key to answer it here"
    return {**handler, **_WAKING} if event == "Idle" else handler


def _command_files(program: str) -> dict[str, str]:
    files = {
        f"commands/{name}.md": _slash_command(f"{program} slash {name}", hint, about)
        for name, (hint, about) in COMMANDS.items()
    }
    files |= {f"commands/{old}.md": files[f"commands/{name}.md"] for old, name in _OLD_NAMES.items()}
    triage = triage_text(program, "Run these commands:")
    return files | {"agents/triage.md": f"---\nname: triage\ndescription: {TRIAGE_ABOUT}\ntools: Bash\n---\n{triage}"}


def _slash_command(command: str, hint: str, about: str) -> str:
    """Write a command of Claude Code, which puts the arguments in as they are; in a quoted here-document no shell reads
    them.
    """
    head = {
        "description": about,
        **({"argument-hint": hint} if hint else {}),
        "disable-model-invocation": True,
        "allowed-tools": [f"Bash({command}:*)"],
    }
    lines = "".join(f"{key}: {json.dumps(value, ensure_ascii=False)}\n" for key, value in head.items())
    run = f"```!\n{command} <<'{END}'\n$ARGUMENTS\n{END}\n```" if hint else f"!`{command} </dev/null`"
    return f"---\n{lines}---\n{INSTRUCTION}\n{run}\n"


def _check_version(environ: Mapping[str, str], program: str) -> Problem | None:
    """Check Claude Code's program, if there is one, by ``--version``, which writes nothing into its folder."""
    try:
        done = subprocess.run(
            [program, "--version"],
            stdin=subprocess.DEVNULL,
            env=environ,
            cwd="/",
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    found = re.match(rb"(\d{1,9})\.(\d{1,9})\.(\d{1,9})", done.stdout)
    if found and tuple(map(int, found.groups())) < OLDEST:
        return Problem(
            f"Claude Code {found[0].decode()} is too old to load the plugin, so no rule holds", "claude update"
        )
    return None


PART = _Plugin()
