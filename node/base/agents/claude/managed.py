"""Claude Code's managed settings: their files, and the switches by which an organization ends HiveMesh's plugin."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from node.base.agents.parts.plugin import Problem, at, managed_preferences, read_plist, read_settings

MANAGED_FOLDERS = ("/etc/claude-code", "/Library/Application Support/ClaudeCode")
PLUGIN_ID = "hivemesh@skills-dir"


def managed_files(folder: str | Path) -> list[Path]:
    """List the files of the machine, of macOS's device management, and the server's copy in a login's folder."""
    paths = []
    for managed in map(Path, MANAGED_FOLDERS):
        paths += [managed / "managed-settings.json", *sorted(managed.glob("managed-settings.d/[!.]*.json"))]
    return [*paths, *managed_preferences("com.anthropic.claudecode"), Path(folder, "remote-settings.json")]


def check_managed(folder: Path) -> Problem | None:
    """Find a managed setting that keeps the plugin's hooks from running.

    Which source wins is itself a setting, so a switch in any of them counts.
    """
    for path in managed_files(folder):
        settings = read_plist(path) if path.suffix == ".plist" else read_settings(path)
        if key := _switch_in(settings):
            return Problem(f"{key} in {path} switches the plugin off", "ask your administrator to change that")
    return None


def _switch_in(settings: Any) -> str:
    for key in ("disableAllHooks", "allowManagedHooksOnly"):
        if at(settings, key) is True:
            return key
    if at(settings, "enabledPlugins", PLUGIN_ID) is False:
        return "enabledPlugins"
    allowed = at(settings, "strictKnownMarketplaces")
    if isinstance(allowed, list) and not _has_skills_folder(allowed):
        return "strictKnownMarketplaces"
    if _has_skills_folder(at(settings, "blockedMarketplaces")):
        return "blockedMarketplaces"
    locked = at(settings, "strictPluginOnlyCustomization")
    if locked is True or (isinstance(locked, list) and ("skills" in locked or "hooks" in locked)):
        return "strictPluginOnlyCustomization"
    return ""


def _has_skills_folder(sources: Any) -> bool:
    return isinstance(sources, list) and any(at(source, "source") == "skills-dir" for source in sources)
