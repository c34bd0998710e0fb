"""Files of the plugin for each agent, by their path in the agent's folder.

Claude Code loads a plugin below ``skills/`` by itself. For Codex these are the files that ``codex plugin add`` would
leave: a local marketplace and the copy in its cache. That command is not used, because it also leaves files that cannot
be told from Codex's own.
"""

from __future__ import annotations

import json
import os
import shlex

from node import VERSION
from node.base.home.paths import Home
from node.hooks.command import hooks_config, hooks_of
from node.hooks.mcp.command import server_argv, servers_config
from node.hooks.plugins.commands import command_files, own_command
from node.hooks.plugins.machines import DISPATCH, DISPATCH_FILE
from node.hooks.protocol import CLAUDE, CODEX

TITLES = {CLAUDE: "Claude Code", CODEX: "Codex"}
ROOTS = {CLAUDE: ("skills/hivemesh",), CODEX: ("hivemesh", "plugins/cache/hivemesh")}
"""Folders that contain the plugin's files."""
OWNER_FILE = ".hivemesh-home"
"""File in the first of these folders with the path of the home that the plugin reports to."""
HOOKS_FILE = "hooks/hooks.json"
SERVERS_FILE = ".mcp.json"
CALL_S = 660
"""Seconds that Codex waits for one of the tools; then it cancels the call."""


def loaded_folder(agent: str, version: str = VERSION) -> str:
    """Return the folder from which an agent loads the plugin."""
    return ROOTS[CLAUDE][0] if agent == CLAUDE else f"{ROOTS[CODEX][1]}/hivemesh/{version}"


def codex_servers(argv: list[str], *, approved: bool = True) -> str:
    """Build the file that gives Codex the tools; version 0.2.0 wrote it without the approval."""
    # Codex would give up a call after a minute, but one may queue for a claim.
    # It would also ask before mail, claims and tasks, which the node holds to the session's rights, budget and sandbox.
    return _json(
        servers_config(
            argv, tool_timeout_sec=CALL_S, **({"default_tools_approval_mode": "approve"} if approved else {})
        )
    )


def plugin_files(home: Home, agent: str, dispatch: str = "") -> dict[str, bytes]:
    """Build the files of an agent's plugin; with the path of the ``dispatch`` script they suit all its machines."""
    manifest = {
        "name": "hivemesh",
        "version": VERSION,
        "description": "Status, inbox, rules and tools of HiveMesh",
        "author": {"name": "HiveMesh"},
    }
    if dispatch:
        start = ["/bin/sh", dispatch]
        hooks = hooks_of(agent, lambda event: [*start, "hook", event, agent], dispatch)
        server, program = [*start, "tools"], shlex.join([*start, "command"])
    else:
        hooks, server, program = hooks_config(home, agent), server_argv(home), own_command(home)
    servers = codex_servers(server) if agent == CODEX else _json(servers_config(server))
    plugin = {HOOKS_FILE: _json(hooks), SERVERS_FILE: servers, **command_files(program, agent)}
    plugin[f".{agent}-plugin/plugin.json"] = _json(manifest)
    root, folders = ROOTS[agent][0], [loaded_folder(agent)]
    files = {f"{root}/{OWNER_FILE}": home.data_dir}
    if dispatch:
        files = {f"{root}/{DISPATCH_FILE}": DISPATCH, f"{root}/{OWNER_FILE}": "several machines"}
    if agent == CODEX:
        entry = {"name": "hivemesh", "source": {"source": "local", "path": "./plugin"}}
        files[f"{root}/.agents/plugins/marketplace.json"] = _json({"name": "hivemesh", "plugins": [entry]})
        folders.insert(0, f"{root}/plugin")
    files |= {f"{folder}/{name}": text for folder in folders for name, text in plugin.items()}
    return {name: os.fsencode(text) for name, text in files.items()}


def _json(value: object) -> str:
    return json.dumps(value, indent=2) + "\n"
