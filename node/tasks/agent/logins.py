"""The logins among which ``--login`` chooses: the folders of ``sessions.claude_dir`` and ``sessions.codex_dir``."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from mesh.base.errors import Refused
from node.base.agents.registry import get_agent
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

DEFAULT = "default"


def login_name(agent: str, folder: Path, home: Path) -> str:
    """Name a folder: ``~/.claude`` is ``default``; ``~/.claude-work`` and ``~/work/.claude`` are ``work``."""
    own = re.sub(rf"^\.?({agent}([-_.]|$))?", "", folder.name)
    return own or (DEFAULT if folder.parent == home else folder.parent.name.lstrip("."))


def _home(environment: Mapping[str, str]) -> Path:
    return Path(environment.get("HOME") or os.path.expanduser("~"))


def usual_folder(agent: str, environment: Mapping[str, str], home: str) -> str:
    """Return the folder that an agent uses in an environment."""
    known = get_agent(agent)
    if environment.get(known.folder_variable):
        return known.default_folder(environment)
    return os.path.join(home, known.folder)


def login_folders(context: TaskContext, agent: str) -> list[Path]:
    """List the folders of all logins of an agent, the usual one first."""
    return list(dict.fromkeys((login_folder(context, agent, ""), *(one for _, one in logins_of(context, agent)))))


def logins_of(context: TaskContext, agent: str) -> list[tuple[str, Path]]:
    """List the names and folders of an agent's logins here."""
    folders = dict.fromkeys(context.settings.agent_folders.get(agent, ()))
    return [(login_name(agent, folder, _home(context.environment)), folder) for folder in folders]


def login_folder(context: TaskContext, agent: str, login: str) -> Path:
    """Return the folder of a login; for an empty name, the one that the agent uses in the node's environment.

    Raises:
        Refused: No folder has that name, or several have.
    """
    known, environment = get_agent(agent), context.environment
    if not login:
        return Path(usual_folder(agent, environment, str(_home(environment))))
    logins, me = logins_of(context, agent), context.directory.me.name
    found = [folder for name, folder in logins if name == login]
    if len(found) > 1:
        message = f"{me} has several logins of {known.title} named {login}; rename one folder of sessions.{agent}_dir"
        raise Refused(message, reason="no_login")
    if not found:
        folders = ",".join([*(str(folder) for _, folder in logins), f"~/{known.folder}-{login}"])
        raise Refused(
            f"{me} has no login {login} of {known.title}, only {', '.join(name for name, _ in logins) or 'none'}; "
            f"to add it, type there and restart HiveMesh: "
            f"hivemesh config set sessions.{agent}_dir {shlex.quote(folders)} && hivemesh init",
            reason="no_login",
        )
    return found[0]


def chosen_folder(context: TaskContext, task: Task) -> Path | None:
    """Return the folder of the login that an agent's task has chosen; None if it has chosen none that exists."""
    spec = task.spec.agent
    logins = logins_of(context, spec.agent) if spec and spec.login else []
    return next((folder for name, folder in logins if spec and name == spec.login), None)


def login_variables(context: TaskContext, agent: str, login: str) -> dict[str, str | None]:
    """Return the variables that make an agent use a named login; None removes one.

    Keys and the server's address go, because the agent would prefer them to the folder's.
    """
    known, folder = get_agent(agent), login_folder(context, agent, login)
    # With the variable, Claude Code looks for its state and its keychain entry elsewhere, even for the usual folder.
    is_usual = folder == _home(context.environment) / known.folder
    is_set = context.environment.get(known.folder_variable) == str(folder)
    part = known.task
    removed = dict.fromkeys((*(variable for variable, _ in part.keys), part.address) if part else ())
    return {**removed, known.folder_variable: None if is_usual and not is_set else str(folder)}


def with_login(context: TaskContext, agent: str, login: str) -> TaskContext:
    """Return the context in which a named login is the agent's only one; for an empty name, the given one."""
    if not login:
        return context
    changed = {**context.environment, **login_variables(context, agent, login)}
    is_own = login_folder(context, agent, login) == login_folder(context, agent, "")
    return replace(
        context,
        environment={name: value for name, value in changed.items() if value is not None},
        read_settings=lambda: context.settings if is_own else replace(context.settings, token_file=""),
    )
