"""The files in which an organization sets Codex's settings and requirements."""

from __future__ import annotations

from node.base.agents.parts.plugin import managed_preferences

SYSTEM_FOLDER = "/etc/codex"
SYSTEM_CONFIG = f"{SYSTEM_FOLDER}/config.toml"
MANAGED_CONFIG = f"{SYSTEM_FOLDER}/managed_config.toml"
REQUIREMENTS = f"{SYSTEM_FOLDER}/requirements.toml"
CLOUD_BUNDLE = "cloud-config-bundle-cache.json"
"""File in a login's folder."""


def preference_files() -> list[str]:
    """List the files of macOS's device management."""
    return [str(path) for path in managed_preferences("com.openai.codex")]
