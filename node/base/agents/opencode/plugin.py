"""The plugin for opencode 1 and 2: one script in the folder with its settings."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from node.base.agents.opencode.hook import PART as HOOK
from node.base.agents.parts.plugin import PluginPart, Starts, script_plugin

_SCRIPT = Path(__file__).with_name("plugin.js").read_text("utf-8")


class _Plugin(PluginPart):
    hooks_file = "plugins/hivemesh.js"
    roots = ("hivemesh", hooks_file)

    def folder(self, sessions_folder: Path, environ: Mapping[str, str]) -> Path:
        return Path(environ.get("XDG_CONFIG_HOME") or f"{environ.get('HOME') or Path.home()}/.config", "opencode")

    def files(self, starts: Starts) -> dict[str, str]:
        return {self.hooks_file: script_plugin({event: starts.hook(event) for event in HOOK.events}, _SCRIPT)}

    def gate_files(self, command: str, timeout_s: int) -> dict[str, bytes]:
        return {f".config/opencode/{self.hooks_file}": script_plugin({"PreToolUse": command}, _SCRIPT).encode()}


PART = _Plugin()
