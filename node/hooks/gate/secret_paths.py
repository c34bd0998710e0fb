"""Matches a call's use of a path against the known secrets in the user's home."""

from __future__ import annotations

import os

from hive.shell.file_arguments import MOVES
from mesh.base.known_secrets import KEYS, LOGINS, REGISTRY_SETTINGS, TOOL_SETTINGS, holds_login
from node.base.agents.record import Agent
from node.base.agents.registry import find_agent
from node.base.projects.work_tree import resolved
from node.base.system.disk import read_start
from node.hooks.gate.call import Access, Call
from node.hooks.gate.path_patterns import Places

_SETTINGS = (*REGISTRY_SETTINGS, *TOOL_SETTINGS)


def reaches_secret(access: Access, call: Call, places: Places, *, from_above: bool) -> bool:
    """Check whether an access reaches a key or login; ``from_above`` says that it reads all files below its path."""
    patterns = [*(f"~/{name}" for name in KEYS), "//etc/shadow"]
    patterns += [f"/{folder}/{name}" for agent, folder in agent_homes(access, call) for name in agent.secret_files]
    if "/.ssh/" in access.path + "/" or any(places.reaches(one, access, from_above=from_above) for one in patterns):
        return True
    # The other rows lie below folders such as ~/.local and ~/.cache, which everyday commands fill and clear. They count
    # only where they are named or carried off, which also saves looking at each on the disk.
    takes_all = from_above or access.use == MOVES
    paths = " ".join(access.folded)
    for name in dict.fromkeys((*LOGINS, *call.agent_paths["secrets"], *_SETTINGS)):
        is_named = name.rpartition("/")[2].lstrip(".").lower() + "/" in paths
        if not (is_named or takes_all) or not places.reaches(f"~/{name}", access, from_above=from_above):
            continue
        file = f"{places.home}/{name}"
        if name in _SETTINGS:
            if holds_login(read_start(file, 1 << 20) or b""):
                return True
        elif is_named or os.path.lexists(file):
            return True
    return False


def agent_homes(access: Access, call: Call) -> list[tuple[Agent, str]]:
    """List further logins that an access may concern, as agent and folder: the session's own, and one such as
    ``~/.claude-work`` that the path leads into.
    """
    found, home = [], call.home
    for name, variable in call.agent_paths["variables"].items():
        if os.environ.get(variable, "").startswith("/") and (agent := find_agent(name)):
            found.append((agent, resolved(agent.default_folder(os.environ))))
        for path in {access.path, access.real}:
            if path.lower().startswith(f"{home.lower()}/.{name}") and (agent := find_agent(name)):
                folder = f"{home}/{path[len(home) + 1 :].partition('/')[0]}"
                if any(os.path.lexists(f"{folder}/{sign}") for sign in agent.login_signs):
                    found.append((agent, folder))
    return found
