"""Interface of an agent's part ``plugin``: the files that make the agent start HiveMesh's hook.

The part only describes files. ``node.hooks.plugins`` installs, checks, repairs and removes them.

A plugin must keep these rules:

- Add the ``context`` of a reply after a call to that call's result.
- Wait for the hook of ``Stop`` before the next prompt or ``SessionEnd``.
- For answers from afar, set ``answers = "beside"`` in the hook's part, and send ``PermissionRequest`` whenever a dialog
  opens. End that hook when the person answers in the dialog.
- Messages need ``continue`` or ``Idle``. End the hook for ``Idle`` before the next one starts, and with the session.
  Leave ``continue`` out if a run without a terminal would exit before that turn.
- A script gets ``end_turn`` as ``deny`` with ``ends_turn``. If no ``Stop`` follows, set ``gate_ends_silently`` in the
  part ``sessions``.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from mesh.base.errors import OurFault
from node.base.agents.parts.hook import WAKE_EXIT_CODE
from node.base.system.files import read_plain
from node.base.system.plist import parse_plist

FILE_BYTES_MAX = 4 << 20
"""Bytes of a file in an agent's folder; a larger one is refused."""
TIMEOUT_S = 30
"""Seconds after which an agent ends a hook, and most run the call unchecked; the hook gives up long before."""
BLOCK_ON_FAILURE = {"onFailure": "block"}
"""Field with which Claude Code and Codex block a call if they cannot start its hook's shell, or it times out."""
PROMPT_TIMEOUT_S = 600 + TIMEOUT_S
"""The same for a hook that holds a dialog back."""
_START_HOOK = Path(__file__).with_name("plugin.js").read_text("utf-8")


class Problem(NamedTuple):
    """A reason why hooks do not work, and how to fix it."""

    found: str
    mend: str


class Starts(NamedTuple):
    """How a plugin starts HiveMesh. Nothing in it depends on the settings.

    Attributes:
        hook_argv: Returns the hook's arguments for the inner name of an event.
        script: The file that these arguments run.
        probe_argv: A command that fails if HiveMesh or its Python is gone.
        denial: The reply to a call if the hook fails although HiveMesh is there.
        warning: The reply at the start of a session if HiveMesh is gone.
        server: ``command``, ``args`` and ``env`` of the MCP server with HiveMesh's tools.
        program: Shell words that start ``hivemesh``.
        version: The version that the plugin states.
    """

    hook_argv: Callable[[str], list[str]]
    script: str
    probe_argv: list[str]
    denial: str
    warning: str
    server: Mapping[str, Any] = {}
    program: str = ""
    version: str = ""

    def hook(self, event: str, *, wakes: bool = False) -> str:
        """Return the shell line for an event; for ``Idle``, or with ``wakes``, it passes WAKE_EXIT_CODE on."""
        # Python exits with 2 if the script is gone, and to an agent that means "block": uninstalling would break every
        # prompt.
        otherwise, code = "exit 0", WAKE_EXIT_CODE
        # Codex runs these lines in the user's shell, which may be fish, so they have no braces and no `$?`.
        probe = shlex.join(self.probe_argv)
        if event == "PreToolUse":
            otherwise = f"! {probe} || echo {shlex.quote(self.denial)}"
        elif event == "SessionStart":
            otherwise = f"{probe} || echo {shlex.quote(self.warning)}"
        elif wakes or event == "Idle":
            otherwise = f"{{ [ $? = {code} ] && [ -r {shlex.quote(self.script)} ] && exit {code}; exit 0; }}"
        return f"{shlex.join(self.hook_argv(event))} || {otherwise}"


class Registration(Protocol):
    """Edits of the user's settings, for an agent that loads no plugin without them. All may raise ``Usage``."""

    def registration(self, source: str) -> str:
        """Return the lines that are added for the plugin in the folder ``source``."""

    def has_plugin(self, data: bytes, source: str) -> bool:
        """Tell whether the settings enable that plugin."""

    def with_plugin(self, data: bytes, source: str) -> bytes:
        """Add these lines, and keep every other byte."""

    def without_plugin(self, data: bytes, original_digest: str) -> bytes:
        """Remove them again."""

    def digest_of(self, data: bytes) -> str:
        """Return the digest by which the original settings are recognised."""


class PluginPart(ABC):
    """Gives the files that make the agent start HiveMesh's hook. Paths are relative to :meth:`folder`."""

    roots: tuple[str, ...]
    """The only folders and files that are written. The first is a folder, where HiveMesh also keeps its own notes."""
    hooks_file: str
    """The file with the shell lines of the hooks; ``{version}`` stands for the plugin's version."""
    mod_file = ""
    """The file with code that guards calls within the agent; the node keeps it current. Empty if there is none."""
    manifest_file = ""
    """The JSON file that states this version; empty if there is none."""
    servers_file = ""
    """The JSON file with ``mcpServers`` that gives the agent HiveMesh's tools; empty if it gets none."""
    is_expected = False
    """``init --check`` fails without the plugin. Never for a new agent: an update must not make scripts fail."""
    used_sign = ""
    """A folder that exists once the agent has had a session; empty if its folder itself is the sign."""
    settings_file = "settings.json"
    """The user's own settings."""
    registration: Registration | None = None
    """Edits them, if the agent does not find the plugin by itself."""
    has_status_line = False
    """:meth:`with_status_line` edits them."""
    trust = ""
    """What the user must do before the agent runs new hooks; empty if nothing."""
    trusted_folders: tuple[str, ...] = ()
    """With ``trust``, the folder in which any change makes the user do that again, then those it is copied from."""

    @abstractmethod
    def files(self, starts: Starts) -> dict[str, str]:
        """Build the plugin's files by their paths."""

    def folder(self, sessions_folder: Path, environ: Mapping[str, str]) -> Path:
        """Return the folder from which the agent loads plugins, given the one with its sessions."""
        return sessions_folder

    def count_open_sessions(self, folder: Path) -> int:
        """With ``trust``, count the sessions that a change of the plugin leaves unguarded; 0 if that is unknown."""
        return 0

    def reload(self, folder: Path) -> None:  # noqa: B027
        """Have a server of the agent that outlives its sessions read the changed plugin, if one runs."""

    def gate_files(self, command: str, timeout_s: int) -> dict[str, bytes]:
        """Build the files, by path in a task's home, that run one shell line before each call; for ``task``."""
        raise AssertionError("only the agent's own part `task` asks for these")

    def hooks(self, starts: Starts) -> dict[str, Any]:
        """Build the content of the hooks' file, for an agent that can also be given it in its arguments."""
        raise AssertionError("only for an agent whose part `terminal` has `takes_hooks`")

    def installed_command(self, data: bytes) -> str:
        """Find the shell line for ``PreToolUse`` in the hooks' file; by default it is any JSON string there."""
        found = re.search(rb'"((?>[^"\\\n]|\\.){1,9000} PreToolUse (?>[^"\\\n]|\\.)*+)"', data)
        return str(parse_json(found[0]) or "") if found else ""

    def why_off(self, folder: Path) -> Problem | None:
        """Check from files alone that the agent's settings let it run the hooks; may raise ``MeshError``."""
        return None

    def check_consent(self, folder: Path, environ: Mapping[str, str], program: str) -> Problem | None:
        """Check the same thoroughly; this may start the agent's program."""
        return self.why_off(folder)

    def trusts_any_hook(self, folder: Path, environ: Mapping[str, str], program: str) -> bool:
        """With ``trust``, ask the agent whether it runs one of the present hooks; may raise ``MeshError``."""
        return False

    def trust_version(self, folder: Path) -> object:
        """With ``trust``, return a value that changes whenever the agent's trust may."""
        return None

    def project_switch(self, project: Path) -> tuple[Path, str] | None:
        """Find the file and key by which a project switches the hooks off."""
        return None

    def with_status_line(self, data: bytes | None, saved_input: str | None) -> bytes | None:
        """Make the settings' status line save the quota in a file, or with None no longer; may raise ``Usage``."""
        return data

    def needs_root(self, folder: Path) -> bool:
        """Tell whether a running session would block every call if the plugin's first folder were deleted."""
        return False


def read_file(path: Path) -> bytes | None:
    """Read a file in an agent's folder; None if it does not exist.

    Raises:
        OurFault: It exists and cannot be read.
    """
    data = read_plain(path, FILE_BYTES_MAX + 1, follow=True)
    if data is None and os.path.exists(path):
        raise OurFault(f"{path} is not a file that can be read", hint="check its type and permissions")
    return data


def parse_json(data: bytes | None) -> Any:
    """Parse a file's content; None if it is missing or no JSON."""
    try:
        return json.loads((data or b"").decode("utf-8-sig", errors="replace"))
    except (ValueError, RecursionError):
        return None


def read_settings(path: Path) -> Any:
    """Read JSON settings that may have comments; None if they are missing or invalid."""
    return parse_settings(read_plain(path, FILE_BYTES_MAX, follow=True) or b"")


def managed_preferences(domain: str) -> list[Path]:
    """List the files in which device management on macOS sets a program's preferences."""
    folder = Path("/Library/Managed Preferences")
    return [folder / f"{domain}.plist", folder / Path.home().name / f"{domain}.plist"]


def read_plist(path: Path) -> Any:
    """Read a property list of macOS; None if it is missing or invalid."""
    return parse_plist(read_plain(path, FILE_BYTES_MAX, follow=True) or b"")


def file_stamps(paths: Iterable[str | Path]) -> list[tuple[str, int, int, int]]:
    """Return a value that changes whenever one of some files does, or appears, or disappears."""
    stamps = []
    for path in paths:
        with suppress(OSError):
            facts = os.stat(path)
            stamps.append((str(path), facts.st_ino, facts.st_size, facts.st_ctime_ns))
    return sorted(stamps)


def parse_settings(data: bytes) -> Any:
    """Parse JSON that may have comments and trailing commas; None if it is invalid."""
    text = rb'(?s)("(?>[^"\\]|\\.)*+"?)|'
    data = re.sub(text + rb"//[^\n]*|/\*.*?(?:\*/|\Z)", rb"\1", data)
    return parse_json(re.sub(text + rb",(?=\s*+[\]}])", rb"\1", data))


def script_plugin(commands: Mapping[str, str], script: str) -> str:
    """Write a JavaScript module in which a script can call ``hook`` of ``plugin.js``, given each event's shell line."""
    head = "// Written by `hivemesh init`. To remove it: hivemesh init --remove"
    return f"{head}\nconst COMMANDS = {json.dumps(commands, indent=2)};\n{_START_HOOK}\n{script}"


def json_text(value: object) -> str:
    """Write the content of a JSON file."""
    return json.dumps(value, indent=2) + "\n"


def at(value: Any, *keys: str | int) -> Any:
    """Return a part of a JSON value; None if the value has another shape."""
    try:
        for key in keys:
            value = value[key]
    except (LookupError, TypeError):
        return None
    return value


def manifest(version: str) -> dict[str, Any]:
    """Describe the plugin to the agent."""
    about = "Status, inbox, rules and tools of HiveMesh"
    return {"name": "hivemesh", "version": version, "description": about, "author": {"name": "HiveMesh"}}


def first_command(data: bytes, event: str) -> str:
    """Read an event's first shell line from a ``hooks.json`` in the form that Claude Code introduced."""
    command = at(parse_json(data), "hooks", event, 0, "hooks", 0, "command")
    return command if isinstance(command, str) else ""
