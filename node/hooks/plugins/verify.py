"""Checks of an installed plugin for ``init --check`` and ``doctor``: its files, the agent's consent, and its effect."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from typing import NamedTuple

from mesh.base.errors import MeshError
from node.base.agents.parts.plugin import FILE_BYTES_MAX, Problem, parse_json, read_file
from node.base.agents.registry import get_agent, hook_of
from node.base.system.files import read_plain
from node.hooks.mcp.tools import SERVER, TOOLS
from node.hooks.plugins.install import Plugin
from node.hooks.protocol import PRE_TOOL_USE, PROBE_SESSION

PROBE_COMMAND = "git push --force hivemesh-doctor main"
"""A call of the danger table. It is only described to the hook, never run."""
PROBE_S = 30.0
"""Seconds that the hook has for it, and the server for its requests; then it counts as broken."""
UPGRADE = "hivemesh init --upgrade"
_REFUSALS = ("deny", "end_turn", "ask")
_REQUESTS: tuple[tuple[str, dict[str, object]], ...] = (
    (
        "initialize",
        {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "doctor", "version": "1"}},
    ),
    ("tools/list", {}),
    ("tools/call", {"name": "list_agents", "arguments": {}}),
)


def check_files(plugin: Plugin) -> Problem | None:
    """Compare the plugin with the one that this version writes."""
    try:
        changes = plugin.plan_install()
    except MeshError as error:
        return Problem(error.message, error.hint)
    if not plugin.is_installed():
        return Problem(f"the plugin is not installed in {plugin.folder}", "hivemesh init")
    if not changes:
        return None
    state = (
        "is missing"
        if changes[0].old is None
        else "does not enable the plugin"
        if changes[0].path == plugin.settings_file
        else "differs"
    )
    return Problem(f"{changes[0].path} {state}" + (f", and {len(changes) - 1} more" if changes[1:] else ""), UPGRADE)


def check_consent(plugin: Plugin, environ: Mapping[str, str], program: str = "") -> Problem | None:
    """Check that the agent runs the plugin's hooks: agents skip without a word those that are off or not trusted."""
    try:
        return plugin.part.check_consent(plugin.folder, environ, program or get_agent(plugin.agent).program)
    except MeshError as error:
        return Problem(
            f"it is unknown whether {plugin.title} runs the hooks: {error.message}",
            error.hint or plugin.part.trust or "look at /hooks there",
        )


def probe_hook(plugin: Plugin, environ: Mapping[str, str]) -> Problem | None:
    """Run the installed hook command as its agent does, and check that it stops a forbidden call."""
    path = plugin.installed_path(plugin.part.hooks_file)
    try:
        command = plugin.part.installed_command(read_file(path) or b"")
        if not command:
            return Problem(f"{path} has no hook for tool calls, so no rule holds", UPGRADE)
        call = {
            "session_id": PROBE_SESSION,
            "hook_event_name": PRE_TOOL_USE,
            "cwd": "/",
            "tool_name": "Bash",
            "tool_input": {"command": PROBE_COMMAND},
        }
        done = subprocess.run(
            ["/bin/sh", "-c", command],
            input=json.dumps(call).encode(),
            env=environ,
            cwd="/",
            capture_output=True,
            timeout=PROBE_S,
            check=False,
        )
    except (OSError, ValueError, subprocess.SubprocessError, MeshError):
        return Problem(f"the hook in {path} does not run, so no rule holds", UPGRADE)
    reason = refusal_in(plugin.agent, done.stdout)
    if done.returncode or not reason:
        return Problem(f"the hook in {path} lets a force push pass", UPGRADE)
    return (
        Problem(f"the hook stops every call: {reason}", UPGRADE)
        if reason.startswith("HiveMesh could not check")
        else None
    )


def refusal_in(agent: str, printed: bytes) -> str:
    """Return the reason in a hook's output, if that is exactly the agent's form of a denial or question."""
    reply, hook = parse_json(printed), hook_of(agent)
    values = [reply]
    while values:
        value = values.pop()
        if isinstance(value, dict):
            values += value.values()
        elif isinstance(value, str) and any(hook.reply(PRE_TOOL_USE, act, value) == reply for act in _REFUSALS):
            return value
    return ""


def probe_tools(plugin: Plugin, environ: Mapping[str, str], *, has_node: bool) -> Problem | None:
    """Run the installed MCP server as its agent does, and check that it lists the tools and, with a node, answers a
    call.
    """
    path = plugin.installed_path(plugin.part.servers_file)
    found = probe_server(read_plain(path, FILE_BYTES_MAX) or b"", environ)
    if found is None or found.tools != len(TOOLS):
        return Problem(
            f"the server in {path} "
            + ("does not run" if found is None else f"lists {found.tools} of {len(TOOLS)} tools"),
            UPGRADE,
        )
    if found.failure and has_node and "caller_unknown" not in found.failure:
        return Problem(
            f"a call of a tool failed: {found.failure[:200]}", "restart the node: hivemesh down, then hivemesh up -d"
        )
    return None


class Probed(NamedTuple):
    """The number of tools that the server lists, and the text of the call's error or an empty one."""

    tools: int
    failure: str


def probe_server(config: bytes, environ: Mapping[str, str]) -> Probed | None:
    """Run the server of a ``.mcp.json``; None if it does not run or does not speak MCP."""
    lines = "".join(
        json.dumps({"jsonrpc": "2.0", "id": at, "method": method, "params": params}) + "\n"
        for at, (method, params) in enumerate(_REQUESTS)
    )
    try:
        server = json.loads(config)["mcpServers"][SERVER]
        # Without its variables, so that the call is that of who runs the check.
        argv = [server["command"], *server["args"]]
        done = subprocess.run(
            argv, input=lines.encode(), env=environ, cwd="/", capture_output=True, timeout=PROBE_S, check=False
        )
        results = {reply["id"]: reply["result"] for reply in map(json.loads, done.stdout.splitlines())}
        called = results.get(2, {"isError": True, "content": [{"text": "the node does not answer"}]})
        return Probed(len(results[1]["tools"]), str(called["content"][0]["text"]) if called["isError"] else "")
    except (OSError, ValueError, TypeError, LookupError, RecursionError, subprocess.SubprocessError):
        return None
