"""Environment variables for running git safely: no programs named by a repository, no prompts, no network access.

Configuration is passed in ``GIT_CONFIG_*`` variables, because a filter's name may contain an equals sign, which ``-c``
would misread.
"""

from __future__ import annotations

from collections.abc import Mapping

_CONFIG = {
    "core.hooksPath": "/dev/null",
    "core.fsmonitor": "false",
    "core.untrackedCache": "false",
    "core.splitIndex": "false",
    "core.pager": "cat",
    "core.editor": "false",
    "core.askPass": "",
    "core.sshCommand": "false",
    "core.alternateRefsCommand": "true",
    "credential.helper": "",
    "commit.gpgSign": "false",
    "gc.auto": "0",
    "maintenance.auto": "false",
    "submodule.recurse": "false",
    "protocol.allow": "never",
    "advice.detachedHead": "false",
}
_VARIABLES = {
    "LC_ALL": "C",
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_ASKPASS": "false",
    "SSH_ASKPASS": "false",
    "GIT_SSH_COMMAND": "false",
    "GIT_ALLOW_PROTOCOL": "none",
    "GIT_OPTIONAL_LOCKS": "0",
    "GIT_NO_REPLACE_OBJECTS": "1",
    "GIT_NO_LAZY_FETCH": "1",
    "GIT_PAGER": "cat",
    "GIT_EDITOR": "false",
}
_NO_USER = {
    "HOME": "/nonexistent",
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_CONFIG_SYSTEM": "/dev/null",
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_ATTR_NOSYSTEM": "1",
}


def git_environment(own: Mapping[str, str], config: Mapping[str, str], *, with_user_config: bool) -> dict[str, str]:
    """Make the environment of a git command.

    Args:
        own: This process's environment; only PATH is taken, and for the user's configuration HOME and XDG_CONFIG_HOME.
        config: Added configuration, which overrides the fixed one.
        with_user_config: True to apply the user's and the system's configuration. Needed to read the user's own
            repository as the user sees it, with their ignore rules.
    """
    user = {name: own[name] for name in ("HOME", "XDG_CONFIG_HOME") if name in own} if with_user_config else _NO_USER
    found = {"PATH": own.get("PATH", "/usr/bin:/bin"), **_VARIABLES, **user}
    settings = {**_CONFIG, **config}
    found["GIT_CONFIG_COUNT"] = str(len(settings))
    for place, (name, value) in enumerate(settings.items()):
        found |= {f"GIT_CONFIG_KEY_{place}": name, f"GIT_CONFIG_VALUE_{place}": value}
    return found
