"""The plugin for pi: one script in its folder of extensions."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

from node.base.agents.parts.plugin import PluginPart, Problem, Starts, at, read_settings, script_plugin
from node.base.agents.pi.hook import PART as HOOK

_SCRIPT = Path(__file__).with_name("plugin.js").read_text("utf-8")


class _Plugin(PluginPart):
    hooks_file = "extensions/hivemesh.js"
    roots = ("hivemesh", hooks_file)
    used_sign = "sessions"

    def files(self, starts: Starts) -> dict[str, str]:
        return {self.hooks_file: script_plugin({event: starts.hook(event) for event in HOOK.events}, _SCRIPT)}

    def why_off(self, folder: Path) -> Problem | None:
        """Follow the setting ``extensions``, in which ``-PATH`` wins over ``+PATH``, and that over ``!PATTERN``."""
        settings, script = folder / self.settings_file, folder / self.hooks_file
        listed = at(read_settings(settings), "extensions")
        entries = [one for one in listed if isinstance(one, str)] if isinstance(listed, list) else []
        paths = (self.hooks_file, f"./{self.hooks_file}", str(script))
        is_forced = any(f"+{path}" in entries for path in paths)
        for entry in entries:
            sign, rest = entry[:1], entry[1:]
            is_excluded = sign == "!" and any(fnmatchcase(path, rest) for path in (*paths, script.name))
            if (sign == "-" and rest in paths) or (is_excluded and not is_forced):
                return Problem(f"{settings} switches the plugin off", f"delete {entry!r} from its extensions")
        return None


PART = _Plugin()
