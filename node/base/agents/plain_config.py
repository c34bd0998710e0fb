"""Carries the instructions, skills and model of an agent into a task, and names all its other settings as left out.

The denials in those settings become rules of the task's gate.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from mesh.base.text import decode
from node.base.agents.config import Collector, ConfigFormat, Installation, Target, table
from node.base.agents.denials import as_rules
from node.base.agents.parts.plugin import at, parse_settings
from node.base.agents.registry import hook_of
from node.base.agents.tool_table import TranslatingHook
from node.base.messages.agent_config import AgentConfig, ConfigFile

PERMISSIONS = "the agent's own permissions, except denials, in"
UNTRANSLATABLE = "a denial that no rule can express:"


def permission(agent: str, tool: str, pattern: str = "") -> str:
    """Write a denial with the gate's name for an agent's tool."""
    hook = hook_of(agent)
    assert isinstance(hook, TranslatingHook)
    return f"{hook.call(tool, {}, {})[0]}({pattern})"


@dataclass(frozen=True, slots=True)
class PlainConfig:
    """The places of one agent's configuration.

    Attributes:
        folder: The person's folder of settings, relative to a task's home.
        instructions: The person's instructions in that folder.
        project_instructions: Names of a project's instructions.
        reads_tree: In a task the agent finds the tree's instructions and skills by itself.
        settings: Names of the person's files of settings.
        project_settings: The same in a project.
        project_folder: A project's folder for the agent.
        model: Path of keys to the chosen model.
        permissions: Dotted keys of the settings that allow or deny.
        denials: Yields the denials, by :func:`permission`, given the content of each file of settings.
        ignored: Dotted keys of those without meaning for a task.
        others: Further files and folders in the person's or the project's folder, each with its kind.
        locked: See :class:`Installation`.
    """

    folder: str
    instructions: str
    project_instructions: Sequence[str]
    reads_tree: bool
    settings: Sequence[str]
    project_settings: Sequence[str]
    project_folder: str
    model: Sequence[str]
    permissions: Sequence[str]
    denials: Callable[[Collector, Sequence[dict[str, Any]]], Iterable[str]]
    ignored: Sequence[str]
    others: Mapping[str, str]
    locked: Sequence[str]

    def as_format(self) -> ConfigFormat:
        """Return the functions for the part ``task``."""
        return ConfigFormat(self._denials, self._collect, self._install, as_rules, as_rules)

    def _own_folder(self, found: Collector) -> str:
        origin = found.origin
        if not self.folder.startswith(".config/"):
            return origin.folder
        above = origin.environment.get("XDG_CONFIG_HOME") or f"{origin.home}/.config"
        return f"{above}/{self.folder.removeprefix('.config/')}"

    def _settings_files(self, found: Collector) -> list[str]:
        paths = [f"{self._own_folder(found)}/{name}" for name in self.settings]
        return paths + [f"{level}/{name}" for level in found.origin.levels for name in self.project_settings]

    def _denials(self, found: Collector) -> list[str]:
        if found.origin.is_managed_only:
            return []
        return list(self.denials(found, [_parse(found, path) for path in self._settings_files(found)]))

    def _collect(self, found: Collector) -> AgentConfig:
        own, levels = self._own_folder(found), found.origin.levels
        models = [at(self._read_settings(found, path), *self.model) for path in self._settings_files(found)]
        self._add_instructions(found, own)
        folders = [own, *(f"{level}/{self.project_folder}" for level in levels)]
        for folder in (*(f"{level}/.agents" for level in (found.origin.home, *levels)), *folders):
            for name in found.skills_in(f"{folder}/skills"):
                if not self._is_found(found, f"{folder}/skills/{name}"):
                    found.add_skill(f"{folder}/skills/{name}", f"{self.folder}/skills/{name}")
        for folder in folders:
            for name in sorted(self.others.keys() & found.names_in(folder)):
                inside = found.names_in(f"{folder}/{name}")
                if "." in name or any(one.partition(".")[0] != "hivemesh" for one in inside):
                    found.leave_out(self.others[name], found.shown(f"{folder}/{name}"))
        return found.finish({}, next(filter(None, reversed(models)), None), None, has_own_server=False)

    def _is_found(self, found: Collector, path: str) -> bool:
        return self.reads_tree and found.files.is_sent(path)

    def _read_settings(self, found: Collector, path: str) -> dict[str, Any]:
        """Read a file of settings, and record those that stay behind."""
        settings = _parse(found, path)
        known = ("$schema", ".".join(self.model), *self.permissions, *self.ignored)
        flat: dict[str, Any] = {}
        for key, value in settings.items():
            if any(one.startswith(f"{key}.") for one in known) and table(value):
                flat |= {f"{key}.{inner}": one for inner, one in value.items()}
            else:
                flat[key] = value
        if any(flat.get(key) for key in self.permissions):
            found.leave_out(PERMISSIONS, found.shown(path))
        found.leave_settings(flat, known)
        return settings

    def _add_instructions(self, found: Collector, own: str) -> None:
        paths = [f"{level}/{name}" for level in found.origin.levels for name in self.project_instructions]
        texts = []
        for path in (f"{own}/{self.instructions}", *paths):
            if not self._is_found(found, path) and (text := found.text(path)):
                texts.append(text)
                if re.search(r"(?<!\S)@\S{1,200}\.md\b", text):
                    found.leave_out("the imports of", found.shown(path))
        if texts:
            found.add(self.instructions, ConfigFile(f"{self.folder}/{self.instructions}", "\n\n".join(texts).encode()))

    def _install(self, config: AgentConfig, target: Target) -> Installation:
        skill = re.compile(rf"{re.escape(self.folder)}/skills(/[^./][^/]*)+")
        files = [
            one
            for one in config.files
            if one.name == f"{self.folder}/{self.instructions}" or (target.is_own and skill.fullmatch(one.name))
        ]
        return Installation(files, locked=self.locked)


def _parse(found: Collector, path: str) -> dict[str, Any]:
    text = decode(found.read(path) or b"")
    settings = parse_settings(text.encode()) if text.strip() else {}
    if not isinstance(settings, dict):
        found.leave_out("the invalid", found.shown(path))
    return table(settings)
