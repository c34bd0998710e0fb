"""The record of a coding agent: plain facts, and access to the parts in its folder.

Hooks and commands load records at every start, so a record imports nothing, and a part is imported on first use.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Literal

    from node.base.agents.parts.extras import ExtrasPart
    from node.base.agents.parts.hook import HookPart
    from node.base.agents.parts.plugin import PluginPart
    from node.base.agents.parts.prompts import PromptsPart
    from node.base.agents.parts.sessions import SessionsPart
    from node.base.agents.parts.task import TaskPart
    from node.base.agents.parts.terminal import TerminalPart

    PartName = Literal["hook", "plugin", "prompts", "sessions", "task", "terminal", "extras"]

_PARTS = ("hook", "plugin", "prompts", "sessions", "task", "terminal", "extras")


class Agent:
    """One coding agent. The ``__init__`` of its folder has a subclass, and an instance of that as ``AGENT``.

    A part is a module of the folder with an object ``PART``. A missing part is a missing ability.
    """

    name: str
    """Name of its folder, and in options, rules, settings and messages: at most 16 lower-case letters."""
    title: str
    """Its product name."""
    program: str
    """The command that starts it."""
    install: str = ""
    """Command that installs it."""
    update: str = ""
    """Command that updates it, if that is another."""
    tested: tuple[str, ...] = ()
    """Versions with which the tests ran, oldest first."""
    marks: tuple[str, ...] = ()
    """Environment variables that it sets for the commands that it starts, and that a person's shell never has."""
    session_variable: str = ""
    """The one of these that names a command's session."""
    project_variable: str = ""
    """Environment variable in which it tells a hook the folder where the session began."""
    variable_prefixes: tuple[str, ...] = ()
    """Starts of the names of its own environment variables; a requester cannot set these in a task."""
    login_variables: tuple[str, ...] = ()
    """Patterns of those that choose its login or provider, and that a terminal would else take for a session's."""
    folder: str = ""
    """Folder with its sessions, relative to the user's home folder."""
    folder_variable: str = ""
    """Environment variable that moves this folder."""
    folder_in_variable: str = ""
    """The folder's name, if the variable names the folder above it."""
    login_signs: tuple[str, ...] = ()
    """Patterns of files that only this folder has; with them, further logins such as ``~/.NAME-work`` are found."""
    secret_files: tuple[str, ...] = ()
    """Files in that folder with its login. The gate asks before any agent reads them."""
    settings_paths: tuple[str, ...] = ()
    """Patterns of its settings, hooks and plugins. The gate asks before any agent changes them.

    Each begins with ``~/`` or ``/``, or with ``**/`` for any project; any other counts in the home and in projects.
    """
    folder_settings: tuple[str, ...] = ()
    """Those of them that lie in its folder, relative to it; they are guarded where the variable moves the folder."""
    settings_commands: tuple[str, ...] = ()
    """Its commands that change these, as patterns of the danger table."""
    hookless_commands: tuple[str, ...] = ()
    """Its commands that start it without hooks."""
    hooks_question: str = ""
    """Regular expression for a dialog in which Escape starts it without hooks."""
    hooks_menus: str = ""
    """Regular expression for the dialogs in which a choice can turn hooks off."""
    hooks_choice: str = ""
    """The one choice in these that keeps all hooks on."""
    prompt_command: str = r"[!/]|(?i:exit|quit|:w?q!?)\s*\Z"
    """Regular expression for the start of a prompt that it carries out itself, in place of its model."""
    prompt_mention: str = r"(?<!\\)@(?!@?\s)"
    """Regular expression for an ``@`` by which a prompt attaches a file; empty if it attaches none."""
    caches: tuple[str, ...] = ()
    """Folders below the user's home folder whose parts it makes again."""
    instruction_files: tuple[str, ...] = ()
    """Names of a project's files that it reads as instructions."""
    project_paths: tuple[str, ...] = ()
    """A project's files, and folders with a final slash, from which it loads settings or code."""
    works_in_jobs: bool = False
    """It takes steps of jobs, leads them and distils lessons; its part ``task`` is a ``JobPart``."""

    # The parts; each is imported at its first use, and is None if the agent has none.
    hook: HookPart | None
    """Translates the agent's events and tool calls, and the replies to them."""
    plugin: PluginPart | None
    """Gives the files that make the agent start HiveMesh's hook."""
    prompts: PromptsPart | None
    """Answers the dialogs for which the agent's hook cannot wait."""
    sessions: SessionsPart | None
    """Finds and reads the agent's sessions."""
    task: TaskPart | None
    """Runs the agent as a delegated task."""
    terminal: TerminalPart | None
    """Starts the agent in a terminal, and reads its screen."""
    extras: ExtrasPart | None
    """Reads the agent's quota, notes and skills."""

    def __init__(self) -> None:
        self._present: dict[str, bool] = {}

    def default_folder(self, environ: Mapping[str, str]) -> str:
        """Return the folder with its sessions in an environment; the path may begin with ``~``."""
        moved = environ.get(self.folder_variable)
        if not moved:
            return f"~/{self.folder}"
        return f"{moved}/{self.folder_in_variable}" if self.folder_in_variable else moved

    def has(self, part: PartName) -> bool:
        """Check that its folder has a part, without importing the part."""
        if part not in self._present:
            self._present[part] = os.path.exists(f"{os.path.dirname(__file__)}/{self.name}/{part}.py")
        return self._present[part]

    if not TYPE_CHECKING:  # Else the type checker would accept any attribute.

        def __getattr__(self, part: str) -> object:
            if part not in _PARTS:
                raise AttributeError(part)
            module = f"node.base.agents.{self.name}.{part}"
            try:  # Not by `has`: in a sandbox the modules come from a bundle, and are no files.
                found = __import__(module, fromlist=["PART"]).PART
            except ModuleNotFoundError as error:
                if error.name != module:
                    raise
                found = None
            setattr(self, part, found)
            return found

    @property
    def pause_ends_turn(self) -> Literal["hook", "server", ""]:
        """The way to end a paused turn: the reply to the next call, the agent's shared server, or none."""
        if self.hook and self.hook.can("PreToolUse", "end_turn"):
            return "hook"
        return "server" if self.sessions and self.sessions.interrupts else ""
