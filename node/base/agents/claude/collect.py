"""Collects the instructions and settings that Claude Code would load at home."""

from __future__ import annotations

import json
import posixpath
import re
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from mesh.base.text import decode
from node.base.agents.claude.install import COPIES, INDEX, PLAIN_SETTINGS, is_definition
from node.base.agents.claude.managed import MANAGED_FOLDERS
from node.base.agents.claude.markdown import (
    IGNORED_KEYS,
    has_inline_commands,
    has_references,
    imports_in,
    is_kept,
    split_front_matter,
)
from node.base.agents.claude.permissions import escaped, portable_rules
from node.base.agents.claude.sandbox import is_sandboxed
from node.base.agents.claude.sources import Layer, read_layers
from node.base.agents.config import Collector, folders_down_to, is_within, table, texts, typed
from node.base.messages.agent_config import AgentConfig, ConfigFile

IMPORT_DEPTH_MAX = 5
"""Length of a chain of imports that Claude Code follows."""
_MEMORIES = ("CLAUDE.md", ".claude/CLAUDE.md", "CLAUDE.local.md")
_FALLBACKS = ("AGENTS.md", ".claude/AGENTS.md")
"""Files that Claude Code reads only in a project without any of its own."""
_HANDLED = (
    *PLAIN_SETTINGS,
    *("permissions", "hooks", "disableAllHooks", "model", "effortLevel", "env", "enabledPlugins", "claudeMdExcludes"),
    *("enableAllProjectMcpServers", "enabledMcpjsonServers", "disabledMcpjsonServers", "sandbox"),
    # These concern the screen, the login or the installation.
    *("$schema", "statusLine", "theme", "tui", "editorMode", "prefersReducedMotion", "promptSuggestionEnabled"),
    *("spinnerTipsEnabled", "feedbackSurveyState", "cleanupPeriodDays", "autoUpdatesChannel", "apiKeyHelper"),
    *("forceLoginMethod", "extraKnownMarketplaces", "skipDangerousModePermissionPrompt", "voiceEnabled", "verbose"),
)
_LOGIN_VARIABLES = re.compile(r"ANTHROPIC_(API_KEY|AUTH_TOKEN|BASE_URL|MODEL)|CLAUDE_CODE_OAUTH_TOKEN")
_MAKERS_MODEL = re.compile(r"(claude-[\w.-]+|[a-z]+)(\[\w+\])?")
_INDEX_NOTE = (
    f"The files in ~/{COPIES} and ~/.claude/rules are copies. Those below `project` are the project's instructions: "
    "their paths begin in the project, and changes to them belong there.\n\n"
)


def _rules(found: Collector, layers: list[Layer], kind: str) -> list[str]:
    rules = []
    # The project's come first, since an exception in them would cancel an earlier rule.
    for layer in sorted(layers, key=lambda layer: not layer.is_project):
        rules += portable_rules(texts(table(layer.values.get("permissions")).get(kind)), layer.base, found.origin)
    return rules


def denials(found: Collector) -> list[str]:
    """List the ``deny`` permissions of the project, the person and the organization."""
    return _rules(found, read_layers(found), "deny")


def is_offline(found: Collector) -> bool:
    """Tell whether commands run in Claude Code's sandbox, which asks for each new host."""
    return is_sandboxed(read_layers(found))


def collect(found: Collector) -> AgentConfig:
    """Gather everything but the denials."""
    origin, layers = found.origin, read_layers(found)
    merged = {key: value for layer in layers for key, value in layer.values.items()}
    state = found.settings(f"{origin.environment.get('CLAUDE_CONFIG_DIR') or origin.home}/.claude.json")
    project = table(table(state.get("projects")).get(origin.main_top or origin.top))
    excluded = [pattern for layer in layers for pattern in texts(layer.values.get("claudeMdExcludes"))]
    _Instructions(found, excluded, project.get("hasClaudeMdExternalIncludesApproved") is True).add_all()
    _add_definitions(found)
    settings = typed(merged, PLAIN_SETTINGS)
    allow = found.without_secrets("allow permissions", _rules(found, layers, "allow"))
    settings["allow"] = found.with_auto("allow permissions", allow)
    settings["ask"] = _rules(found, layers, "ask")
    if merged.get("disableAllHooks") is not True:
        personal = (layer.values for layer in layers if not layer.is_project)
        settings["hooks"] = found.hooks(personal, (layer.values for layer in layers if layer.is_project))
    settings["servers"] = found.servers(
        table(state.get("mcpServers")) | table(project.get("mcpServers")),
        _project_servers(found, [project, *(layer.values for layer in layers)]),
    )
    found.leave_plugins(name for name, is_on in _merged(layers, "enabledPlugins").items() if is_on)
    found.leave_settings(merged, _HANDLED)
    if is_sandboxed(layers) and _merged(layers, "sandbox").get("network"):
        found.leave_out("the sandbox's limits on the network")
    permissions = _merged(layers, "permissions")
    found.leave_settings(permissions, ("allow", "ask", "deny", "defaultMode", "disableAutoMode"))
    # A task's agent may edit its copy, and runs commands without prompts only with --auto.
    alike = (None, "default", "acceptEdits", *(("auto", "bypassPermissions") if origin.is_auto else ()))
    if permissions.get("defaultMode") not in alike:
        found.leave_out("your permission mode", str(permissions["defaultMode"]))
    variables = _merged(layers, "env")
    if names := [name for name in variables if not _LOGIN_VARIABLES.fullmatch(name)]:
        found.leave_out("the variables", *names)
    model = {**origin.environment, **variables}.get("ANTHROPIC_MODEL") or merged.get("model")
    is_makers = _MAKERS_MODEL.fullmatch(str(model or "default")) is not None
    return found.finish(settings, model, merged.get("effortLevel"), has_own_server=not is_makers)


def _merged(layers: list[Layer], key: str) -> dict[str, Any]:
    return {name: value for layer in layers for name, value in table(layer.values.get(key)).items()}


def _project_servers(found: Collector, choices: list[dict[str, Any]]) -> dict[str, Any]:
    servers: dict[str, Any] = {}
    for level in found.origin.levels:
        servers |= found.servers_in(f"{level}/.mcp.json", "mcpServers")
    keys = ("disabledMcpjsonServers", "disabledMcpServers")
    disabled = {name for one in choices for key in keys for name in texts(one.get(key))}
    return {name: server for name, server in servers.items() if name not in disabled}


def _add_definitions(found: Collector) -> None:
    """Take subagents, commands and skills. Of two with one name, the project's subagent and the person's skill win."""
    origin = found.origin
    projects = [f"{level}/.claude" for level in reversed(origin.levels)]
    for kind in ("agents", "output-styles"):
        _add_files(found, kind, [*projects, origin.folder])
    _add_files(found, "commands", [origin.folder, *projects])
    # At home the skills of a subfolder appear once the agent works there.
    below = (path.partition("/.claude/")[0] for path in found.files.find(r"/\.claude/skills/[^/]+/SKILL\.md$"))
    nested = [f"{one}/.claude" for one in dict.fromkeys(below) if is_within(posixpath.dirname(one), origin.start)]
    taken = set()
    for root in (origin.folder, *projects, *nested):
        for name in found.skills_in(f"{root}/skills"):
            if name not in taken:
                for one in found.add_skill(f"{root}/skills/{name}", f".claude/skills/{name}"):
                    taken.add(name)
                    _note_active_parts(found, one, name)
            elif root in nested:
                found.leave_out("the second skill", found.shown(f"{root}/skills/{name}"))


def _add_files(found: Collector, kind: str, roots: list[str]) -> None:
    names = set()
    for number, root in enumerate(roots):
        for path in found.walk(f"{root}/{kind}", ".md"):
            source, name, place = f"{root}/{kind}/{path}", path.removesuffix(".md"), f".claude/{kind}/{path}"
            if not found.may_take("subagents and commands") or not (text := found.text(source)):
                continue
            if kind == "agents":
                line = (split_front_matter(text)[0] or {}).get("name", "")
                name, place = line.partition(":")[2].strip().strip("\"'") or name, f".claude/agents/{number}/{path}"
            if name not in names and found.add(source, file := ConfigFile(place, text.encode())):
                names.add(name)
                _note_active_parts(found, file, name)


def _note_active_parts(found: Collector, file: ConfigFile, name: str) -> None:
    """Record what the worker will take out of a file."""
    if not is_definition(file.name):
        return
    entries, body = split_front_matter(decode(file.data))
    for key, lines in (entries or {}).items():
        if key in IGNORED_KEYS or is_kept(key, lines, is_auto=False):
            continue
        if is_kept(key, lines, is_auto=True):
            found.with_auto(f"{key} in front matter", lines)
        else:
            found.leave_out("some front matter of" if key == "?" else f"{key} of", name)
    if has_inline_commands(body):
        found.leave_out("the inline commands of", name)
    if has_references(body, lambda path: found.files.is_sent(f"{found.origin.start}/{path}")):
        found.leave_out("the @ references of", name)


@dataclass(slots=True)
class _Instructions:
    """Copies CLAUDE.md files, rules and their imports, and lists them in their order in the task's own CLAUDE.md.

    Attributes:
        excluded: Patterns of the setting ``claudeMdExcludes``.
        may_import_outside: The person has approved the project's imports from outside it.
    """

    found: Collector
    excluded: list[str]
    may_import_outside: bool
    index: list[str] = field(default_factory=list)
    seen: set[str] = field(default_factory=set)

    def add_all(self) -> None:
        found, origin = self.found, self.found.origin
        personal = f"{origin.folder}/CLAUDE.md"
        for folder in (*MANAGED_FOLDERS, origin.folder):
            self._add(f"{folder}/CLAUDE.md", is_personal=True)
        self._add_rules(f"{origin.folder}/rules", origin.start, is_personal=True)
        folders = [one.rstrip("/") for one in folders_down_to(origin.start)] if origin.top else []
        paths = (f"{folder}/{name}" for folder in folders for name in _MEMORIES)
        names = _MEMORIES if any(path != personal and found.text(path) for path in paths) else _FALLBACKS
        for folder in folders:
            for name in names[:2]:
                self._add(f"{folder}/{name}")
            self._add_rules(f"{folder}/.claude/rules", folder)
            self._add(f"{folder}/CLAUDE.local.md")
        self._add_subfolders(names)
        if self.index:
            lines = "".join("@~/" + name.replace(" ", "\\ ") + "\n" for name in self.index)
            found.taken[INDEX] = ConfigFile(INDEX, (_INDEX_NOTE + lines).encode())

    def _add_subfolders(self, names: tuple[str, ...]) -> None:
        """Turn the instructions of subfolders into rules that load when the agent reads a file there."""
        start = self.found.origin.start
        paths = self.found.files.find(r"/(CLAUDE|CLAUDE\.local|AGENTS)\.md$|/\.claude/rules/")
        for folder in sorted({posixpath.dirname(path).partition("/.claude")[0] for path in paths}):
            if folder != start and is_within(folder, start):
                scope = [f"{escaped(posixpath.relpath(folder, start))}/**"]
                for name in dict.fromkeys((*_MEMORIES, *names)):
                    self._add(f"{folder}/{name}", scope)
                self._add_rules(f"{folder}/.claude/rules", folder, scope)

    def _add_rules(self, root: str, base: str, scope: list[str] | None = None, *, is_personal: bool = False) -> None:
        for name in self.found.walk(root, ".md"):
            entries = split_front_matter(self.found.text(f"{root}/{name}"))[0] or {}
            patterns = [self._from_start(one, base) for one in _patterns(entries.get("paths", ""))]
            self._add(f"{root}/{name}", patterns or scope, is_personal=is_personal)

    def _from_start(self, pattern: str, base: str) -> str:
        """Convert a rule's pattern, since those of the user's rules begin where the agent starts."""
        start = self.found.origin.start
        if base == start:
            return pattern
        if is_within(base, start):
            inner = pattern if "/" in pattern else f"**/{pattern}"
            return f"{escaped(posixpath.relpath(base, start))}/{inner}"
        for name in posixpath.relpath(start, base or "/").split("/"):
            first, slash, rest = pattern.partition("/")
            if first == "**" or not slash:
                break
            if not _matches(first, name):
                return f"../{pattern}"
            pattern = rest
        return pattern

    def _add(self, path: str, scope: list[str] | None = None, *, is_personal: bool = False) -> None:
        if not scope:
            for source, text in self._with_imports(path, self.seen, is_personal):
                if self.found.add(source, file := ConfigFile(f"{COPIES}/{self._place(source)}", text.encode())):
                    self.index.append(file.name)
        elif parts := self._with_imports(path, set(self.seen), is_personal):
            head = "".join(f"  - {json.dumps(pattern, ensure_ascii=False)}\n" for pattern in scope)
            text = f"---\npaths:\n{head}---\n" + "\n\n".join(split_front_matter(text)[1] for _, text in parts)
            self.seen.add(path)
            self.found.add(path, ConfigFile(f".claude/rules/{self._place(path)}", text.encode(errors="replace")))

    def _with_imports(self, path: str, seen: set[str], is_personal: bool, depth: int = 1) -> list[tuple[str, str]]:
        found = self.found
        if path in seen or any(_matches(one, path) for one in self.excluded) or not (text := found.text(path)):
            return []
        seen.add(path)
        parts = [(path, text)]
        for name in imports_in(text) if depth < IMPORT_DEPTH_MAX else ():
            absolute = found.origin.home + name[1:] if name.startswith("~/") else name
            target = posixpath.normpath(posixpath.join(posixpath.dirname(path), absolute))
            if is_personal or self._may_import(target):
                parts += self._with_imports(target, seen, is_personal, depth + 1)
            elif target not in seen and found.read(target):
                found.leave_out("the import of", found.shown(target))
        return parts

    def _may_import(self, path: str) -> bool:
        """Keep a project from fetching ``.env`` or a key by an import."""
        if self.found.files.is_sent(path):
            return True
        return path.endswith(".md") and (self.may_import_outside or is_within(path, self.found.origin.top))

    def _place(self, path: str) -> str:
        origin, place = self.found.origin, f"other{path}"
        for name, folder in (("home", origin.home), ("personal", origin.folder), ("project", origin.top)):
            if is_within(path, folder):
                place = f"{name}/{posixpath.relpath(path, folder)}"
        return re.sub(r"[^\w./ -]|(?<![^\W_])_", "-", place)  # Markdown would end an import at such a character.


def _patterns(lines: str) -> list[str]:
    """Read the value of ``paths``: a list in either style of YAML, or a text with commas."""
    found = []
    for line in lines.partition(":")[2].splitlines():
        value = line.partition(" #")[0].strip().removeprefix("- ")
        if value.startswith("[") or value == "]":
            value = value.removeprefix("[").removesuffix("]")
        found += [one.strip().strip("\"'") for one in re.findall(r"(?:\{[^{}]*\}|[^,])+", value)]
    return [one for one in found if one]


def _matches(pattern: str, path: str) -> bool:
    return fnmatchcase(path, pattern) or fnmatchcase(path, pattern.replace("/**/", "/"))
