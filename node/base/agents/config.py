"""The parts that all agents share when their instructions and settings are carried into a task.

An agent in a task never loads settings from the tree. The requester collects what the agent would load at home, and the
worker installs a checked copy as the user's files in the task's home. Each agent's folder has both halves, as
``collect.py`` and ``install.py``.

Secrets in files that do not travel with the tree stay at home.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import PurePosixPath
from typing import Any, Protocol

from mesh.base.known_secrets import ANY_TOKEN
from mesh.base.text import decode
from node.base.agents.denials import ClosedPath, Pairs
from node.base.messages.agent_config import (
    CONFIG_FILES_MAX,
    CONFIG_NAME_BYTES_MAX,
    INSTRUCTIONS_BYTES_MAX,
    AgentConfig,
    ConfigFile,
)
from node.base.system.files import read_plain
from node.base.system.plist import parse_plist
from node.base.system.toml import parse_toml_untrusted

MODEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:/@\[\]-]{0,99}")
EFFORT = re.compile(r"[a-z]{1,32}")
SKILL_FILE = "SKILL.md"
ANSWERING_EVENT = "PermissionRequest"
"""Event whose hooks are never carried: they could answer a prompt that a rule or a dangerous call has caused."""
PERSONAL = "your personal files"
_PLUGIN_MARKS = (".claude-plugin", ".codex-plugin")
_SECRET = ANY_TOKEN + r"|-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----(?:[A-Za-z0-9+/=\s]|\\n){40,}"
_URL_PASSWORD = r"://[^/\s:@]{0,200}:[^/\s@$]{1,200}@"
_SECRET_NAME = r"(?i)token|passw|secret|key$|auth|cookie|credential"


class Unusable(Exception):
    """A file or folder exists and cannot be sent; the argument says why."""


class Files(Protocol):
    """The files of the machine that asks, by absolute path; in the project, those of the task's tree."""

    def read(self, path: str) -> bytes | None:
        """Read a file; None if there is none. Raises Unusable."""

    def names_in(self, folder: str) -> list[str]:
        """List a folder in order; empty if it is none. Raises Unusable."""

    def is_sent(self, path: str) -> bool:
        """Return whether a path travels with the tree."""

    def is_executable(self, path: str) -> bool:
        """Return whether a file that was read is a program."""

    def find(self, pattern: str) -> list[str]:
        """List the files of the tree whose path has a match of a regular expression."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The place at which an agent would have started at home, and the terms of its task.

    Attributes:
        home: The user's home folder.
        folder: The agent's own folder, such as ``~/.claude``.
        top: Top of the work tree; empty without one.
        start: Folder in which the agent starts.
        main_top: Top of the main work tree, if ``top`` is a linked one.
        environment: Variables of the node.
        is_own: The worker belongs to the same person.
        is_auto: The task has the rights of ``--auto``.
        is_review: The task's tree is under review, so the agent must load nothing from it.
        is_managed_only: Only an organization's settings are read, as on a worker.
    """

    home: str
    folder: str
    top: str = ""
    start: str = ""
    main_top: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    is_own: bool = True
    is_auto: bool = False
    is_review: bool = False
    is_managed_only: bool = False

    @property
    def levels(self) -> list[str]:
        """The folders from the top of the tree down to the start."""
        return [one for one in folders_down_to(self.start) if is_within(one, self.top)]


@dataclass(frozen=True, slots=True)
class Target:
    """The place of an agent on the worker, in the paths that it sees.

    Attributes:
        trees: Every path of the tree, beginning with the usual one.
        start: Folder in which the agent starts, from the top of the tree.
        given: Files and folders outside the tree that the person has sent along.
        list_files: Lists the files at or below a path from the top of the tree.
    """

    home: str
    trees: Sequence[str]
    start: str
    given: Sequence[str]
    list_files: Callable[[str], Iterable[str]]
    is_own: bool = True
    is_auto: bool = False
    is_review: bool = False


@dataclass(frozen=True, slots=True)
class Installation:
    """The files and arguments that give an agent its configuration.

    Attributes:
        files: Files for the task's home.
        options: Further arguments of the agent.
        user_settings: Settings that the caller completes and writes into the home.
        fixed_settings: Settings that the caller completes and puts on the command line, where nothing can change them.
        locked: Paths in the home by which a program could switch the agent's hooks off; a sandbox makes them read-only.
    """

    files: Sequence[ConfigFile] = ()
    options: Sequence[str] = ()
    user_settings: Mapping[str, Any] = field(default_factory=dict)
    fixed_settings: Mapping[str, Any] = field(default_factory=dict)
    locked: Sequence[str] = ()


@dataclass(slots=True)
class Collector:
    """Gathers the files of an :class:`AgentConfig` within its limits, and records what stays behind.

    Attributes:
        left_out: Names for the user by their kind; a kind may have none.
        needs_auto: The kinds that ``--auto`` would add.
    """

    files: Files
    origin: Origin
    taken: dict[str, ConfigFile] = field(default_factory=dict)
    left_out: dict[str, list[str]] = field(default_factory=dict)
    needs_auto: list[str] = field(default_factory=list)
    size_bytes: int = 0

    def leave_out(self, kind: str, *names: str) -> None:
        """Record something that the agent has at home and not in the task."""
        self.left_out[kind] = list(dict.fromkeys((*self.left_out.get(kind, ()), *names)))

    def with_auto(self, kind: str, value: Any) -> Any:
        """Return a value that grants or runs something if the task may have it; else record it and return None."""
        if self.origin.is_auto:
            return value
        if value and kind not in self.needs_auto:
            self.needs_auto.append(kind)
        return None

    def shown(self, path: str) -> str:
        """Shorten a path for the user."""
        if is_within(path, self.origin.top):
            return posixpath.relpath(path, self.origin.top)
        return f"~/{posixpath.relpath(path, self.origin.home)}" if is_within(path, self.origin.home) else path

    def read(self, path: str) -> bytes | None:
        """Read a file; None if it is missing or unusable."""
        try:
            return self.files.read(path)
        except Unusable as why:
            self.leave_out(str(why), self.shown(path))
            return None

    def text(self, path: str) -> str:
        """Read instructions; empty if there are none, or if they must not go to the worker."""
        text = decode(self.read(path) or b"")
        if text.strip() and not (self.origin.is_own or self.files.is_sent(path)):
            self.leave_out(PERSONAL)
            return ""
        return self._masked(path, text.encode()).decode() if text.strip() else ""

    def _masked(self, path: str, data: bytes) -> bytes:
        masked = data if self.files.is_sent(path) else without_tokens(data)
        if masked != data:
            self.leave_out("the secrets in", self.shown(path))
        return masked

    def without_secrets(self, kind: str, entries: Sequence[Any]) -> list[Any]:
        """Leave out those permissions or hooks that hold a secret."""
        kept = [one for one in entries if not has_secret(one)]
        if len(kept) < len(entries):
            self.leave_out(f"{kind} that hold a secret")
        return kept

    def servers_in(self, path: str, key: str) -> dict[str, Any]:
        """Read the MCP servers of one of the project's files; if git ignores it, only those without a secret."""
        servers = table(self.settings(path).get(key))
        secret = [] if self.files.is_sent(path) else [name for name, one in servers.items() if has_secret(one)]
        if secret:
            self.leave_out("for their secrets, the MCP servers", *secret)
        return {name: one for name, one in servers.items() if name not in secret}

    def settings(self, path: str) -> dict[str, Any]:
        """Read a JSON or TOML file; empty if it is missing or invalid."""
        return self._parsed(path, self.read(path) or b"")

    def managed_settings(self, path: str) -> dict[str, Any]:
        """Read an organization's file, which is no project's and may have any name; empty if missing or invalid."""
        if not os.path.exists(path):
            return {}
        data = read_plain(path, INSTRUCTIONS_BYTES_MAX, follow=True)
        if data is None:
            self.leave_out("the unreadable", self.shown(path))
            return {}
        if not path.endswith(".plist"):
            return self._parsed(path, data)
        values = parse_plist(data)
        if not isinstance(values, dict):
            self.leave_out("the invalid", self.shown(path))
        return table(values)

    def _parsed(self, path: str, data: bytes) -> dict[str, Any]:
        text = decode(data)
        found = parse_table(text, is_toml=path.endswith(".toml")) if text.strip() else {}
        if found is None:
            self.leave_out("the invalid", self.shown(path))
        return found or {}

    def names_in(self, folder: str) -> list[str]:
        """List a folder; empty if it is missing or unusable."""
        try:
            return self.files.names_in(folder)
        except Unusable as why:
            self.leave_out(str(why), self.shown(folder))
            return []

    def walk(self, folder: str, suffix: str = "") -> list[str]:
        """List the files below a folder by their paths in it, without hidden files and dependencies."""
        found, waiting = [], self.names_in(folder)
        for count, name in enumerate(waiting):
            last = posixpath.basename(name)
            if count > 2 * CONFIG_FILES_MAX:
                self.leave_out("the oversized", self.shown(folder))
                return []
            if last.startswith(".git") or last in (".DS_Store", "__pycache__"):
                continue
            if last.startswith(".") or last == "node_modules":
                if not suffix:
                    self.leave_out("the skills' files", self.shown(f"{folder}/{name}"))
            elif inner := self.names_in(f"{folder}/{name}"):
                waiting += [f"{name}/{one}" for one in inner]
            elif name.endswith(suffix):
                found.append(name)
        return sorted(found)

    def add(self, source: str, *files: ConfigFile) -> bool:
        """Take all of some files that come from one path, or none of them."""
        size_bytes = self.size_bytes + sum(len(one.data) for one in files)
        if size_bytes > INSTRUCTIONS_BYTES_MAX or len(self.taken) + len(files) > CONFIG_FILES_MAX:
            self.leave_out("the oversized", self.shown(source))
            return False
        if not all(is_plain_path(one.name) for one in files):
            self.leave_out("the badly named", self.shown(source))
            return False
        self.size_bytes = size_bytes
        self.taken |= {one.name: one for one in files}
        return True

    def may_take(self, kind: str) -> bool:
        """Check for one of the person's own machines, since others get only the project's written instructions."""
        if not self.origin.is_own:
            self.leave_out(kind)
        return self.origin.is_own

    def skills_in(self, root: str) -> Iterator[str]:
        """Yield the names of the folders with skills in a folder; plugins among them are left out."""
        for name in self.names_in(root):
            if name.startswith(".") or not (inside := self.names_in(f"{root}/{name}")):
                continue
            if set(inside).isdisjoint(_PLUGIN_MARKS):
                yield name
            else:
                self.leave_plugins([name])

    def add_skill(self, folder: str, place: str) -> list[ConfigFile]:
        """Take a skill with its supporting files to a place in the home, and return them."""
        files, size_bytes = [], self.size_bytes
        names = self.walk(folder) if self.may_take("skills") else []
        if SKILL_FILE.lower() not in (posixpath.basename(name).lower() for name in names):
            return []
        for name in names:
            if size_bytes <= INSTRUCTIONS_BYTES_MAX and (data := self.read(f"{folder}/{name}")) is not None:
                data = self._masked(f"{folder}/{name}", data)
                files.append(ConfigFile(f"{place}/{name}", data, self.files.is_executable(f"{folder}/{name}")))
                size_bytes += len(data)
        return files if self.add(folder, *files) else []

    def leave_plugins(self, names: Iterable[str]) -> None:
        """Record plugins, except HiveMesh's own, whose hooks and tools a task has anyway."""
        if others := [short for name in names if (short := name.partition("@")[0]) != "hivemesh"]:
            self.leave_out("the plugins", *others)

    def leave_settings(self, settings: Mapping[str, Any], known: Collection[str]) -> None:
        """Record the settings that are neither carried nor without meaning for a task."""
        if others := [key for key, value in settings.items() if key not in known and value not in ({}, [])]:
            self.leave_out("these entries of the agent's settings:", *others)

    def hooks(self, personal: Iterable[Mapping[str, Any]], project: Iterable[Mapping[str, Any]]) -> Any:
        """Merge the project's hooks from some files of settings, if the task may have them."""
        if any(listed(groups) for one in personal for groups in table(one.get("hooks")).values()):
            self.leave_out("your personal hooks")
        merged: dict[str, list[Any]] = {}
        for settings in project:
            for event, groups in table(settings.get("hooks")).items():
                if event == ANSWERING_EVENT:
                    self.leave_out(f"{ANSWERING_EVENT} hooks")
                elif listed(groups):
                    merged.setdefault(event, []).extend(self.without_secrets("hooks", groups))
        return self.with_auto("the project's hooks", merged)

    def servers(self, personal: Mapping[str, Any], project: Mapping[str, Any]) -> Any:
        """Return the project's MCP servers, if the task may have them."""
        usable = usable_servers(project)
        if others := [name for name in (*personal, *project) if name not in usable and name != "hivemesh"]:
            self.leave_out("the MCP servers", *others)
        return self.with_auto("the project's MCP servers", usable)

    def finish(self, settings: Mapping[str, Any], model: Any, effort: Any, *, has_own_server: bool) -> AgentConfig:
        """Return all that was taken, with some settings and the chosen model."""
        settings = {key: value for key, value in settings.items() if value not in (None, {}, [])}
        if settings and not self.may_take("other settings"):
            settings = {}
        return AgentConfig(
            tuple(self.taken.values()),
            settings=json.dumps(settings, default=str),
            model=self._choice("the chosen model", model, MODEL),
            effort=self._choice("the chosen effort", effort, EFFORT),
            has_own_server=has_own_server,
        )

    def _choice(self, kind: str, value: Any, pattern: re.Pattern[str]) -> str:
        if isinstance(value, str) and pattern.fullmatch(value) and self.origin.is_own:
            return value
        if value:
            self.leave_out(kind)
        return ""


@dataclass(frozen=True, slots=True)
class ConfigFormat:
    """The functions for one agent.

    Attributes:
        denials: Lists the permissions that deny; they go to every worker.
        collect: Gathers all the rest.
        install: Decides on the worker what takes effect, and trusts nothing that it is given.
        as_rules: Translates denials into the pairs of ``deny`` rules.
        for_gate: The same for those that the agent does not enforce by itself in a task.
        closed_paths: Lists the paths that its own sandbox closes for commands, if that is on.
        is_offline: Tells whether the settings keep a session's commands from the internet.
    """

    denials: Callable[[Collector], list[str]]
    collect: Callable[[Collector], AgentConfig]
    install: Callable[[AgentConfig, Target], Installation]
    as_rules: Callable[[Sequence[str]], list[Pairs]]
    for_gate: Callable[[Sequence[str]], list[Pairs]] = lambda denials: []
    closed_paths: Callable[[Collector], Iterable[ClosedPath]] = lambda found: ()
    is_offline: Callable[[Collector], bool] = lambda found: False


def parse_table(text: str, *, is_toml: bool = False) -> dict[str, Any] | None:
    """Parse a JSON object or a TOML file; None if it is invalid."""
    try:
        found = parse_toml_untrusted(text) if is_toml else json.loads(text)
        json.dumps(found, ensure_ascii=False, default=str).encode()  # Half a surrogate pair could not be written.
    except (ValueError, RecursionError):
        return None
    return found if isinstance(found, dict) else None


def table(value: object) -> dict[str, Any]:
    """Return a value of a file of settings if it is a table, else an empty one."""
    return value if isinstance(value, dict) else {}


def listed(value: object) -> list[Any]:
    """Return a value of a file of settings if it is a list, else an empty one."""
    return value if isinstance(value, list) else []


def texts(value: object) -> list[str]:
    """Return the texts of such a list, without empty ones."""
    return [one for one in listed(value) if isinstance(one, str) and one]


def typed(settings: Mapping[str, Any], types: Mapping[str, type]) -> dict[str, Any]:
    """Select the settings that have a listed name and its type."""
    return {key: settings[key] for key, kind in types.items() if isinstance(settings.get(key), kind)}


def usable_servers(servers: object) -> dict[str, Any]:
    """Select the MCP servers that cannot be taken for HiveMesh's own."""
    return {name: one for name, one in table(servers).items() if table(one) and not name.startswith("hivemesh")}


def usable_hooks(hooks: object) -> dict[str, Any]:
    """Select the hooks that a task with ``--auto`` runs."""
    return {event: groups for event, groups in table(hooks).items() if event != ANSWERING_EVENT and listed(groups)}


def is_plain_path(name: str) -> bool:
    """Check for a relative path that can be sent and written."""
    parts = name.split("/")
    if re.search(r"[\0-\x1f\ud800-\udfff]", name) or not {"", ".", ".."}.isdisjoint(parts):
        return False
    return len(name.encode()) <= CONFIG_NAME_BYTES_MAX


def is_within(path: str, folder: str) -> bool:
    """Check whether a path is a folder or lies below it; nothing lies in the empty one."""
    return bool(folder) and f"{path}/".startswith(f"{folder.rstrip('/')}/")


def patterns_from_top(pattern: str, top: str) -> list[str]:
    """List the patterns from the top of a tree that match what an absolute one matches in the tree or beside it."""
    parts = [part for part in pattern.split("/") if part]
    places = before = {0}
    for name in filter(None, top.split("/")):
        before, places = places, set()
        for at in before:
            while at < len(parts) and parts[at] == "**":
                places.add(at)
                at += 1
            if at == len(parts):
                places.add(at)
            elif parts[at].replace("\\", "") == name or fnmatchcase(name.lower(), parts[at].lower()):
                places.add(at + 1)
    if places:
        return ["/".join(parts[at:]) or "**" for at in sorted(places)]
    return ["/".join(("..", *parts[at:])) for at in sorted(before)]


def folders_down_to(folder: str) -> list[str]:
    """List a folder and those above it, beginning with the outermost."""
    path = PurePosixPath(folder)
    return [str(one) for one in (*reversed(path.parents), path)]


def without_tokens(data: bytes) -> bytes:
    """Replace the tokens and private keys in a text file; other files stay as they are."""
    return data if b"\0" in data else re.sub(_SECRET.encode(), b"<secret>", data)


def has_secret(entry: Any) -> bool:
    """Check a permission, a hook or an MCP server for a secret that is written out, and not taken from a variable."""
    if re.search(f"{_SECRET}|{_URL_PASSWORD}", str(entry)):
        return True
    tables = [entry.get(key) for key in ("env", "headers", "http_headers")] if isinstance(entry, dict) else []
    pairs = (pair for one in tables if isinstance(one, dict) for pair in one.items())
    return any(value and "${" not in str(value) and re.search(_SECRET_NAME, name) for name, value in pairs)
