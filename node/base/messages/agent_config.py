"""The instructions and settings that a task's agent gets from the machine that asked for it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Size, added_later
from node.base.messages.extra_files import EXTRA_PATHS_MAX

CONFIG_FILES_MAX = 4096
"""Files with instructions for one agent; a file or skill beyond that is left out and named."""
INSTRUCTIONS_BYTES_MAX = 8 << 20
"""Size of these files together; a file or skill beyond that is left out and named."""
ATTACHED_BYTES_MAX = 32 << 20
"""Size of the files from outside the tree that ``delegate --with`` sends; more is refused."""
PERMISSIONS_BYTES_MAX = 24 << 10
"""Size of an agent's ``deny`` permissions, which must fit on its command line; with more the task is refused."""
CARRIED_BYTES_MAX = 48 << 10
"""Size of the ``deny`` and ``ask`` rules that go with a task or a session; with more it is refused."""
SETTINGS_BYTES_MAX = 1 << 20
"""Size of an agent's other settings; with more the task is refused."""
CONFIG_NAME_BYTES_MAX = 512
"""Bytes of the path of a file with instructions; a file with a longer one is left out and named."""
CONFIG_BYTES_MAX = 48 << 20
"""Bytes of an encoded :class:`AgentConfig`, which is more than its parts can have."""

CarriedRules = Annotated[tuple[Annotated[str, Size(1, CARRIED_BYTES_MAX)], ...], Count(CARRIED_BYTES_MAX // 8)]
_Name = Annotated[str, Size(1, CONFIG_NAME_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ConfigOffer:
    """The part of a task's offer that announces an :class:`AgentConfig`.

    Attributes:
        attached: Names of the attached files.
    """

    attached: Annotated[tuple[_Name, ...], Count(EXTRA_PATHS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class ConfigFile:
    """A file by its path in a task's home, or an attached file by its name."""

    name: _Name
    data: Annotated[bytes, Size(0, ATTACHED_BYTES_MAX)]
    is_executable: bool = False


@dataclass(frozen=True, slots=True)
class AgentConfig:
    """Instructions and settings of one agent. The worker decides which of them take effect.

    Attributes:
        files: Instructions, skills, subagents and commands.
        deny: Permissions that deny, in a form that depends on the agent.
        settings: A JSON object whose keys depend on the agent.
        model: The chosen model, or empty.
        effort: The chosen reasoning effort, or empty.
        has_own_server: The model was chosen for another server than that of the agent's maker.
        is_of_commit: The project's files come from a commit and not from the work tree.
        attached: Files from outside the tree.
        rules: The sender's ``deny`` and ``ask`` rules, and the translated denials of other agents.
    """

    files: Annotated[tuple[ConfigFile, ...], Count(CONFIG_FILES_MAX + 1)] = ()
    deny: Annotated[tuple[Annotated[str, Size(1, PERMISSIONS_BYTES_MAX)], ...], Count(PERMISSIONS_BYTES_MAX)] = ()
    settings: Annotated[str, Size(2, SETTINGS_BYTES_MAX)] = "{}"
    model: Annotated[str, Size(0, 100)] = ""
    effort: Annotated[str, Size(0, 32)] = ""
    has_own_server: bool = False
    is_of_commit: bool = False
    attached: Annotated[tuple[ConfigFile, ...], Count(EXTRA_PATHS_MAX)] = ()
    rules: CarriedRules = added_later(())
