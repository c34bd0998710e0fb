"""The files from which Codex takes its settings, and the requirements that an organization sets for them."""

from __future__ import annotations

from base64 import b64decode
from dataclasses import dataclass
from typing import Any

from mesh.base.text import decode
from node.base.agents.codex.managed import CLOUD_BUNDLE, MANAGED_CONFIG, REQUIREMENTS, SYSTEM_CONFIG, preference_files
from node.base.agents.config import Collector, listed, parse_table, table, texts
from node.base.agents.parts.plugin import at


@dataclass(frozen=True, slots=True)
class Sources:
    """The content of these files, in the order in which a later one wins.

    Attributes:
        defaults: The organization's settings that the person may change.
        personal: The person's, with the profile that they select.
        project: Those of each folder from the top of the tree down to the start.
        managed: The organization's settings that win.
    """

    defaults: list[dict[str, Any]]
    personal: dict[str, Any]
    project: list[dict[str, Any]]
    managed: list[dict[str, Any]]
    requirements: list[dict[str, Any]]


def settings_folders(found: Collector) -> list[str]:
    """List the person's folder with settings, and then those of the project."""
    origin = found.origin
    return [] if origin.is_managed_only else [origin.folder, *(f"{level}/.codex" for level in origin.levels)]


def read_sources(found: Collector) -> Sources:
    """Read all settings and requirements."""
    personal, *project = [found.settings(f"{folder}/config.toml") for folder in settings_folders(found)] or [{}]
    personal |= table(table(personal.get("profiles")).get(str(personal.get("profile"))))
    defaults = [found.managed_settings(SYSTEM_CONFIG), *_from_cloud(found, "config_toml")]
    managed = [found.managed_settings(MANAGED_CONFIG), *_from_preferences(found, "config_toml_base64")]
    requirements = [
        found.managed_settings(REQUIREMENTS),
        *_from_cloud(found, "requirements_toml"),
        *_from_preferences(found, "requirements_toml_base64"),
    ]
    return Sources(defaults, personal, project, managed, requirements)


def _from_cloud(found: Collector, key: str) -> list[dict[str, Any]]:
    """Read Codex's copy of what a ChatGPT workspace sets. There the first fragment wins."""
    path = f"{found.origin.folder}/{CLOUD_BUNDLE}"
    fragments = listed(at(found.managed_settings(path), "signed_payload", "bundle", key, "enterprise_managed"))
    return [_parse(found, path, str(at(fragment, "contents"))) for fragment in reversed(fragments)]


def _from_preferences(found: Collector, key: str) -> list[dict[str, Any]]:
    tables = []
    for path in preference_files():
        for encoded in texts([found.managed_settings(path).get(key)]):
            try:
                tables.append(_parse(found, path, decode(b64decode(encoded))))
            except ValueError:
                found.leave_out("the invalid", path)
    return tables


def _parse(found: Collector, path: str, text: str) -> dict[str, Any]:
    values = parse_table(text, is_toml=True)
    if values is None:
        found.leave_out("the invalid", found.shown(path))
    return values or {}
