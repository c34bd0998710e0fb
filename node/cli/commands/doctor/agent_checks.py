"""Checks of the coding agents for ``doctor``: their programs, their folders, and the terminal in which the user runs
them.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Mapping

from node.base.agents.formats import sessions_of
from node.base.agents.registry import get_agent, names_with, plugin_of
from node.base.config.settings import Settings
from node.base.operations.checks import Check
from node.base.system.files import read_plain
from node.cli.node_version import version_numbers

VERSION_S = 20.0
"""Longest wait for an agent's ``--version``; then it counts as broken."""
_FOCUSED = {"WezTerm": "WezTerm", "iTerm.app": "iTerm2", "Apple_Terminal": "Terminal"}
"""Terminals whose windows ``open`` can focus, by their ``TERM_PROGRAM``; tmux and kitty have variables of their own."""


def _folders(settings: Settings) -> dict[str, list[str]]:
    """List the folders of the usual agents, and of each other one that was used here or that a setting names."""
    found = {}
    for name in names_with("plugin"):
        part, folders = plugin_of(name), settings.agent_folders[name]
        is_named = not settings.stated.isdisjoint((f"sessions.{name}_dir", f"agents.{name}"))
        if part.is_expected or is_named or any(os.path.isdir(folder / part.used_sign) for folder in folders):
            found[name] = list(map(str, folders))
    return found


def check_folders(settings: Settings, environ: Mapping[str, str]) -> list[Check]:
    """Check the directories in which the agents store their sessions; that of an agent which is not used need not
    exist.
    """
    checks: list[Check] = []
    for name, folders in _folders(settings).items():
        key = f"sessions.{name}_dir"
        for folder in folders:
            if os.path.isdir(folder):
                readable = os.access(folder, os.R_OK | os.X_OK)
                checks.append(
                    Check(name, "ok", folder)
                    if readable
                    else Check(name, "fail", f"{folder} cannot be read", f"chmod u+rx {shlex.quote(folder)}", "folder")
                )
                checks += _check_retention(name, folder)
            elif key in settings.stated or environ.get(get_agent(name).folder_variable):
                found = f"{folder} does not exist, so no sessions of {name} are shown"
                checks.append(
                    Check(name, "warn", found, f"if it is elsewhere: hivemesh config set {key} DIR", "folder")
                )
            else:
                checks.append(Check(name, "ok", f"not used here: {folder} does not exist"))
    return checks


def _check_retention(name: str, folder: str) -> list[Check]:
    """Say that an agent deletes old conversations, unless its user has chosen a period."""
    key, days = sessions_of(name).retention or ("", 0)
    is_used = os.path.isdir(os.path.join(folder, plugin_of(name).used_sign))
    if not key or not is_used or key.encode() in (read_plain(f"{folder}/settings.json", 1 << 20, follow=True) or b""):
        return []
    fact = f"by default, {get_agent(name).title} deletes conversations after {days} days"
    return [Check("retention", "ok", fact, f'to search older ones, set "{key}": 365 in {folder}/settings.json')]


def check_agents(settings: Settings, environ: Mapping[str, str]) -> list[Check]:
    """Check that each agent that was used here is installed, and no older than the versions that HiveMesh is tested
    with.
    """
    from node.tasks.agent.setup import find_executable

    checks: list[Check] = []
    for name, folders in _folders(settings).items():
        agent = get_agent(name)
        if program := find_executable(settings.programs[name], environ):
            checks.append(_check_version(name, program, environ))
        elif settings.programs[name] != agent.program:
            found = f"agents.{name} is {settings.programs[name]}, which is no program that can run"
            checks.append(Check("agent", "warn", found, f"hivemesh config set agents.{name} PROGRAM", "agent"))
        elif any(os.path.isdir(os.path.join(folder, plugin_of(name).used_sign)) for folder in folders):
            found = f"{agent.title} has sessions here, but its program is not found, so nothing can be delegated to it"
            checks.append(Check("agent", "warn", found, agent.install, "agent"))
    return checks


def _check_version(name: str, program: str, environ: Mapping[str, str]) -> Check:
    agent = get_agent(name)
    oldest, newest = agent.tested[0], agent.tested[-1]
    try:
        with tempfile.TemporaryDirectory() as folder:  # Codex fills its folder at every start.
            own = {**environ, agent.folder_variable: folder}
            said = subprocess.run(
                [program, "--version"],
                stdin=subprocess.DEVNULL,
                env=own,
                cwd="/",
                capture_output=True,
                timeout=VERSION_S,
                check=False,
            ).stdout
    except (OSError, subprocess.SubprocessError):
        said = b""
    if not (found := re.search(rb"\d{1,9}\.\d{1,9}\.\d{1,9}", said)):
        return Check("agent", "warn", f"{program} does not tell its version", agent.install, "agent")
    version = found[0].decode()
    if version_numbers(version) < version_numbers(oldest):
        return Check(
            "agent",
            "warn",
            f"{agent.title} {version} is older than {oldest}",
            agent.update or agent.install,
            "old agent",
        )
    return Check(
        "agent",
        "ok",
        f"{agent.title} {version} at {program}"
        + f"; tested up to {newest}" * (version_numbers(version) > version_numbers(newest)),
    )


def check_window(environ: Mapping[str, str]) -> Check:
    """Say whether ``open`` can focus the windows of this terminal; all else works in every terminal."""
    name = (
        "tmux"
        if environ.get("TMUX")
        else ""
        if environ.get("SSH_CONNECTION")
        else _FOCUSED.get(environ.get("TERM_PROGRAM", ""), "")
    )
    if not name and environ.get("KITTY_WINDOW_ID") and not environ.get("SSH_CONNECTION"):
        return Check("window", "ok", "`open` focuses sessions in kitty, if kitty.conf has `allow_remote_control yes`")
    if name == "WezTerm" and not shutil.which("wezterm", path=environ.get("PATH")):
        return Check("window", "ok", "`open` cannot focus sessions in WezTerm", "to change that, put wezterm on PATH")
    return Check(
        "window",
        "ok",
        f"`open` focuses sessions in {name}"
        if name
        else "`open` cannot focus this terminal's windows; answers and `say` work in every terminal",
    )
