"""Files of an agent's plugin, by their path in the agent's folder: the agent's own, and HiveMesh's notes."""

from __future__ import annotations

import os
import shlex
import sys
from functools import partial

from node.base.agents.parts.plugin import Starts
from node.base.agents.registry import plugin_of
from node.base.home.paths import Home
from node.hooks import command
from node.hooks.mcp.command import server_argv, server_entry
from node.hooks.plugins.machines import DISPATCH, DISPATCH_FILE

OWNER_FILE = ".hivemesh-home"
"""File in a plugin's first folder with the path of the home that the plugin reports to."""


def saved_input(home: Home) -> str:
    """Return the file with the latest input of a status line that stated a quota."""
    return f"{home.gate_dir}/heard-quota"


def starts_of(home: Home, agent: str, version: str, dispatch: str = "") -> Starts:
    """Say how a plugin starts HiveMesh; with the path of the ``dispatch`` script, on all machines that share it."""
    if dispatch:
        start = ["/bin/sh", dispatch]
        server, program = server_entry([*start, "tools"]), shlex.join([*start, "command"])
        starts = command.hook_starts(agent, lambda event: [*start, "hook", event, agent], dispatch, [*start, "probe"])
    else:
        server, program = server_entry(server_argv(home)), command.own_command(home)
        probe = command.probe_argv(sys.executable, command.SCRIPT)
        starts = command.hook_starts(agent, partial(command.hook_argv, home, agent), command.SCRIPT, probe)
    return starts._replace(server=server, program=program, version=version)


def plugin_files(home: Home, agent: str, version: str, dispatch: str = "") -> dict[str, bytes]:
    """Build the files of an agent's plugin."""
    part = plugin_of(agent)
    root = part.roots[0]
    files = {f"{root}/{OWNER_FILE}": home.data_dir}
    if dispatch:
        files = {f"{root}/{DISPATCH_FILE}": DISPATCH, f"{root}/{OWNER_FILE}": "several machines"}
    files |= part.files(starts_of(home, agent, version, dispatch))
    return {name: os.fsencode(text) for name, text in files.items()}
