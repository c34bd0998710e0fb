"""Finds the projects in which a call works, and describes it for the list."""

from __future__ import annotations

import os

from hive.shell.file_arguments import MOVES, WRITES, changes_nothing, has_unknown_effect
from hive.shell.wrappers import code_of
from node.base.agents.registry import get_agent
from node.base.projects.work_tree import is_within, resolved
from node.hooks.gate.patterns import WITH_SUBCOMMAND

TYPE_CHECKING = False
if TYPE_CHECKING:
    from hive.shell.invocation import Invocation
    from node.hooks.gate.call import Call

_SHARED = ("/tmp", "/var/tmp", "/private/tmp", "/etc", "/usr", "/var", "/opt", "/mnt", "/srv", "/dev", "/proc", "/sys")


def projects_of(call: Call, agent: str) -> dict[str, list[str] | None]:
    """Return the top of each project, with the only names in it that the call can change, or None for any."""
    own = [_project_at(call.cwd, call)]
    # Claude Code's folder follows each ``cd``.
    if is_within(call.cwd, start := resolved(os.environ.get(get_agent(agent).project_variable) or call.cwd)):
        is_plain = not _repository_at(call.cwd, call)
        own = [_project_at(start, call) or own[0]] if is_plain else [*own, _project_at(start, call)]
    written = [access.real for access in call.accesses if access.use >= WRITES and not access.is_unknown]
    if call.tool in ("Edit", "Write", "NotebookEdit") and not call.problem:
        scopes: dict[str, list[str]] = {}
        for path in written:
            around = [_repository_at(os.path.dirname(path), call), *own]
            if top := next((top for top in around if top and is_within(path, top)), ""):
                scopes.setdefault(top, []).append(path[len(top) + 1 :])
        return {**scopes}
    folders = [resolved(command.folder) for command in call.commands if not changes_nothing(command)]
    reached = [_repository_at(path, call) for path in dict.fromkeys([*folders, *written])]
    return dict.fromkeys(filter(None, [*reached, *own]))


def _repository_at(folder: str, call: Call) -> str:
    """Find the work tree around a folder; one of dotfiles, which holds the whole home, is no project."""
    tree = call.repository_of(folder)
    return tree.top if tree and not is_within(call.home, tree.top) else ""


def _project_at(folder: str, call: Call) -> str:
    """Find the project of a session's folder. Without git that is the folder, unless it is shared or holds settings."""
    if top := _repository_at(folder, call):
        return top
    is_other = is_within(call.home, folder) or folder in _SHARED or "/." in folder.removeprefix(call.home)
    return "" if is_other or not os.path.isdir(folder) else folder


def moved_by(call: Call) -> list[str]:
    """List the paths that a call moves, which are not lost although they vanish."""
    return [access.real for access in call.accesses if access.use == MOVES]


def described(call: Call) -> str:
    """Name a call's programs, or else its tool."""
    commands = list(filter(has_unknown_effect, call.commands))
    commands = commands or [command for command in call.commands if not changes_nothing(command)]
    return "before " + (", ".join(dict.fromkeys(map(_described, commands))) or call.tool)


def _described(command: Invocation) -> str:
    """Name a program with its subcommand or script; other arguments may hold a secret."""
    if (script := code_of(command)[1]) and script.endswith((".py", ".sh", ".js", ".mjs", ".ts", ".rb", ".pl")):
        return f"{command.program} {os.path.basename(script)}"
    word = "".join(command.arguments.operands[:1])
    is_named = (command.program in WITH_SUBCOMMAND and word.isalpha()) or os.path.isfile(f"{command.folder}/{word}")
    return f"{command.program} {os.path.basename(word)}" if is_named else command.program
