"""The plugin for Gemini CLI: an extension, which it loads without an entry in its settings."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from node.base.agents.gemini.hook import OWN_EVENTS
from node.base.agents.parts.plugin import (
    TIMEOUT_S,
    PluginPart,
    Problem,
    Starts,
    at,
    first_command,
    json_text,
    manifest,
    read_settings,
)

_ROOT = "extensions/hivemesh"
MANAGED_FILES = ("/etc/gemini-cli/settings.json", "/Library/Application Support/GeminiCli/settings.json")


class _Plugin(PluginPart):
    roots = (_ROOT,)
    hooks_file = f"{_ROOT}/hooks/hooks.json"
    manifest_file = f"{_ROOT}/gemini-extension.json"
    used_sign = "tmp"

    def files(self, starts: Starts) -> dict[str, str]:
        return self._files({event: starts.hook(event) for event in OWN_EVENTS}, TIMEOUT_S, starts.version)

    def gate_files(self, command: str, timeout_s: int) -> dict[str, bytes]:
        files = self._files({"PreToolUse": command}, timeout_s, "1")
        return {f".gemini/{name}": text.encode() for name, text in files.items()}

    def _files(self, commands: Mapping[str, str], timeout_s: int, version: str) -> dict[str, str]:
        handler = {"type": "command", "name": "hivemesh", "timeout": 1000 * timeout_s}
        hooks = {OWN_EVENTS[event]: [{"hooks": [{**handler, "command": line}]}] for event, line in commands.items()}
        return {self.hooks_file: json_text({"hooks": hooks}), self.manifest_file: json_text(manifest(version))}

    def installed_command(self, data: bytes) -> str:
        return first_command(data, OWN_EVENTS["PreToolUse"])

    def why_off(self, folder: Path) -> Problem | None:
        for path in (folder / self.settings_file, *map(Path, MANAGED_FILES)):
            if key := _switch_in(path):
                return Problem(f"{path} switches the hooks off", f"delete {key} there")
        overrides = at(read_settings(path := folder / "extensions/extension-enablement.json"), "hivemesh", "overrides")
        if isinstance(overrides, list) and any(str(one).startswith("!") for one in overrides):
            return Problem(f"{path} switches the plugin off", "gemini extensions enable hivemesh")
        return None

    def project_switch(self, project: Path) -> tuple[Path, str] | None:
        key = _switch_in(path := project / ".gemini/settings.json")
        return (path, key) if key else None


def _switch_in(path: Path) -> str:
    config = at(read_settings(path), "hooksConfig")
    if at(config, "enabled") is False:
        return "hooksConfig.enabled"
    disabled = at(config, "disabled")
    return "hooksConfig.disabled" if isinstance(disabled, list) and "hivemesh" in disabled else ""


PART = _Plugin()
