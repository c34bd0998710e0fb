"""Environment variables of a task: a fixed list, not a filtered copy of the node's environment.

The node's environment may contain API keys, sockets of agents, and switches for interpreters and loaders. None of them
may reach a task, and a list of variables to remove would never be complete.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from node.base.agents.all_records import MARKS
from node.base.agents.registry import all_agents

PATH_FALLBACK = "/usr/local/bin:/usr/bin:/bin"


def task_environment(own: Mapping[str, str], *, task: str, home: str, temporary: str, user: str) -> dict[str, str]:
    """Build the whole environment of a task.

    Args:
        own: The node's environment; only PATH, LANG and TZ are read.
        task: The task's id as text.
        home: The task's private home folder.
        temporary: The task's private folder for temporary files.
        user: Name of the account that runs the node.

    Returns:
        Values by name.
    """
    given = {
        "PATH": _absolute_only(own.get("PATH", "")),
        "HOME": home,
        "TMPDIR": temporary,
        "LANG": own.get("LANG") or "C.UTF-8",
        "TERM": "dumb",
        "USER": user,
        "LOGNAME": user,
        "HIVEMESH_TASK": task,
    }
    if own.get("TZ"):
        given["TZ"] = own["TZ"]
    return {name: value for name, value in given.items() if "\0" not in value}


def _absolute_only(path: str) -> str:
    """Remove entries of PATH that would search the task's own tree."""
    kept = [entry for entry in path.split(":") if entry.startswith("/")]
    return ":".join(kept) or PATH_FALLBACK


_HARMLESS = (
    "NODE_AUTH_TOKEN",  # The login of npm, which node itself does not read.
    "NODE_ENV",
    "PYTHONDONTWRITEBYTECODE",
    "PYTHONFAULTHANDLER",
    "PYTHONHASHSEED",
    "PYTHONUNBUFFERED",
    "PYTHONUTF8",
)
"""Exceptions to the following table: they name no code to load."""
_FOR_AGENTS = "it configures an agent"
_NEVER_SENT: dict[str, tuple[str, tuple[str, ...]]] = {
    "every task gets its own value": (
        "HIVEMESH_",
        ("PATH", "HOME", "USER", "LOGNAME", "SHELL", "PWD", "TERM", "LANG", "TZ", "TMP", "TEMP", "TMPDIR"),
    ),
    "it changes what programs load": (
        "LD_ DYLD_ GLIBC_ MALLOC_ GCONV_ _RLD",
        (
            "GETCONF_DIR",
            "HOSTALIASES",
            "LOCALDOMAIN",
            "LOCPATH",
            "NIS_PATH",
            "NLSPATH",
            "RESOLV_HOST_CONF",
            "RES_OPTIONS",
            "TERMINFO",
            "TZDIR",
        ),
    ),
    "it changes what interpreters run": (
        "BASH PYTHON PERL RUBY NODE_ NPM_CONFIG_ PHP LUA_ JULIA_ DOTNET_ CORECLR_ COR_ GEM_ BUNDLE_",
        (
            *(
                "ENV",
                "IFS",
                "PS4",
                "PROMPT_COMMAND",
                "SHELLOPTS",
                "CDPATH",
                "FPATH",
                "ZDOTDIR",
                "CLASSPATH",
                "JAVA_TOOL_OPTIONS",
            ),
            *("_JAVA_OPTIONS", "JDK_JAVA_OPTIONS", "RUSTC_WRAPPER", "EDITOR", "VISUAL", "PAGER", "BROWSER"),
        ),
    ),
    "it controls git or its transport": ("GIT_ SSH_", ("LESSOPEN", "LESSCLOSE")),
    _FOR_AGENTS: (
        " ".join(prefix for agent in all_agents() for prefix in agent.variable_prefixes),
        tuple(sorted(MARKS)),
    ),
}
"""Reasons why variables are never sent to a task, each with beginnings of names and whole names."""


def why_never_sent(name: str, *, as_me: bool = False) -> str:
    """Explain why a variable can never be sent to a task, whatever the settings are; empty if it can.

    Args:
        name: Name of the variable; case is ignored, since some programs read either.
        as_me: The task is a person's own command, which may need the key for a model.
    """
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]{0,63}", name):
        return "it is not a valid variable name"
    upper = name.upper()
    if name in _HARMLESS:
        return ""
    if upper.endswith("_PROXY"):
        return "the worker controls access to the network"
    for why, (heads, names) in _NEVER_SENT.items():
        if upper in names or upper.startswith(tuple(heads.split())):
            return "" if as_me and why == _FOR_AGENTS else why
    return ""


def denied_variable(worker: str, names: Sequence[str], allowed: Sequence[str], *, as_me: bool = False) -> str:
    """Explain which variable a worker does not accept from a requester, and why; empty if it accepts all.

    Args:
        worker: Name of the worker.
        names: Variables that the requester wants to send.
        allowed: Setting ``tasks.env`` of the worker.
        as_me: The task has the rights of a shell, so that setting does not apply.
    """
    for name in names:
        why = why_never_sent(name, as_me=as_me)
        if not (why or as_me or name in allowed):
            why = f"there: hivemesh config add tasks.env {name}"
        if why:
            return f"{worker} does not accept the variable {name} from other machines; {why}"
    return ""
