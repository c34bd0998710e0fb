"""The plugin for Copilot CLI: one file in its folder of hooks."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from node.base.agents.copilot.hook import OWN_EVENTS
from node.base.agents.parts.plugin import (
    TIMEOUT_S,
    PluginPart,
    Problem,
    Starts,
    at,
    json_text,
    parse_json,
    read_settings,
)

_SWITCH = "disableAllHooks"


class _Plugin(PluginPart):
    hooks_file = "hooks/hivemesh.json"
    roots = ("hivemesh", hooks_file)
    used_sign = "session-state"

    def files(self, starts: Starts) -> dict[str, str]:
        return {self.hooks_file: _hooks({event: starts.hook(event) for event in OWN_EVENTS}, TIMEOUT_S)}

    def gate_files(self, command: str, timeout_s: int) -> dict[str, bytes]:
        return {f".copilot/{self.hooks_file}": _hooks({"PreToolUse": command}, timeout_s).encode()}

    def installed_command(self, data: bytes) -> str:
        return str(at(parse_json(data), "hooks", OWN_EVENTS["PreToolUse"], 0, "bash") or "")

    def why_off(self, folder: Path) -> Problem | None:
        for name in (self.settings_file, "config.json", self.hooks_file):
            if at(read_settings(folder / name), _SWITCH) is True:
                return Problem(f"{folder / name} switches the hooks off", f"delete {_SWITCH} there")
        return None

    def project_switch(self, project: Path) -> tuple[Path, str] | None:
        for folder in (".github/copilot", ".claude"):
            for name in ("settings.local.json", "settings.json"):
                if at(read_settings(path := project / folder / name), _SWITCH) is True:
                    return path, _SWITCH
        return None


def _hooks(commands: Mapping[str, str], timeout_s: int) -> str:
    handler = {"type": "command", "timeoutSec": timeout_s}
    hooks = {OWN_EVENTS[event]: [{**handler, "bash": line}] for event, line in commands.items()}
    return json_text({"version": 1, "hooks": hooks})


PART = _Plugin()
