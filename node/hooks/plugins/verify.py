"""Checks of an installed plugin for ``init --check`` and ``doctor``: its files, the agent's consent, and its effect."""

from __future__ import annotations

import codecs
import json
import re
import subprocess
from collections.abc import Mapping
from typing import Any, NamedTuple

from mesh.base.errors import MeshError
from node import VERSION
from node.base.system.files import read_plain
from node.hooks.mcp.probe import probe_server
from node.hooks.mcp.tools import TOOLS
from node.hooks.plugins.codex_config import FILE_BYTES_MAX, PLUGIN_ID, has_trust
from node.hooks.plugins.content import HOOKS_FILE, SERVERS_FILE, TITLES, loaded_folder
from node.hooks.plugins.install import Plugin, read_file
from node.hooks.protocol import CODEX, EVENTS, PRE_TOOL_USE, PROBE_SESSION
from node.hooks.report import parse_object_untrusted

PROBE_COMMAND = "git push --force hivemesh-doctor main"
"""A call of the danger table. It is only described to the hook, never run."""
PROBE_S = 30.0
"""Seconds that the hook has for it; then it counts as broken."""
CLAUDE_OLDEST = (2, 1, 157)
"""First version of Claude Code that loads a plugin below ``skills/``."""
UPGRADE = "hivemesh init --upgrade"
TRUST = "in Codex, run /hooks once and trust them"


class Problem(NamedTuple):
    """A reason why hooks do not work, and how to fix it."""

    found: str
    mend: str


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
    if plugin.receipt.version not in ("", VERSION):
        return Problem(f"the plugin in {plugin.folder} has version {plugin.receipt.version}, not {VERSION}", UPGRADE)
    state = (
        "is missing"
        if changes[0].old is None
        else "does not enable the plugin"
        if changes[0].path == plugin.config_file
        else "differs"
    )
    return Problem(f"{changes[0].path} {state}" + (f", and {len(changes) - 1} more" if changes[1:] else ""), UPGRADE)


def check_consent(plugin: Plugin, environ: Mapping[str, str], program: str = "") -> Problem | None:
    """Check that the agent runs the plugin's hooks: both skip them without a word if they are switched off, not trusted
    or unknown.
    """
    try:
        return (
            check_trust(plugin, environ, program or CODEX)
            if plugin.agent == CODEX
            else check_switches(plugin) or _check_version(environ, program or plugin.agent)
        )
    except MeshError as error:
        return Problem(
            f"it is unknown whether {TITLES[plugin.agent]} runs the hooks: {error.message}",
            error.hint or "look at /hooks there",
        )


def check_switches(plugin: Plugin) -> Problem | None:
    """Check that Claude Code's settings leave the hooks and the plugin on."""
    path = plugin.folder / "settings.json"
    settings = parse_object_untrusted((read_file(path) or b"").removeprefix(codecs.BOM_UTF8))
    if at(settings, "disableAllHooks") is True:
        return Problem(f"{path} switches all hooks off", "delete disableAllHooks there")
    if at(settings, "enabledPlugins", "hivemesh@skills-dir") is False:
        return Problem(f"{path} switches the plugin off", "claude plugin enable hivemesh@skills-dir")
    return None


def _check_version(environ: Mapping[str, str], program: str) -> Problem | None:
    """Check Claude Code's program, if there is one, by ``--version``, which writes nothing into its folder."""
    try:
        done = subprocess.run(
            [program, "--version"],
            stdin=subprocess.DEVNULL,
            env=environ,
            cwd="/",
            capture_output=True,
            timeout=PROBE_S,
            check=False,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    found = re.match(rb"(\d{1,9})\.(\d{1,9})\.(\d{1,9})", done.stdout)
    if found and tuple(map(int, found.groups())) < CLAUDE_OLDEST:
        return Problem(
            f"Claude Code {found[0].decode()} is too old to load the plugin, so no rule holds", "claude update"
        )
    return None


def check_trust(plugin: Plugin, environ: Mapping[str, str], program: str) -> Problem | None:
    """Ask Codex whether it trusts and runs all hooks.

    Raises:
        MeshError: Its settings cannot be read, or it does not answer.
    """
    # Codex fills its folder at every start, so it is asked only where it has run.
    if not has_trust(read_file(plugin.config_file) or b""):
        return Problem(f"the hooks in {plugin.folder} are not trusted yet, so Codex skips them", TRUST)
    import trio

    from node.base.agents.codex.server import ask_new_server

    listed = at(
        trio.run(ask_new_server, plugin.folder, environ, "hooks/list", {"cwds": [str(plugin.folder)]}, program),
        "data",
        0,
        "hooks",
    )
    ours = [hook for hook in listed if at(hook, "pluginId") == PLUGIN_ID] if isinstance(listed, list) else []
    if not ours:
        return Problem(
            "Codex does not load the hooks", f"switch on `hooks` and `plugins` under [features] in {plugin.config_file}"
        )
    running = sum(hook.get("enabled") is True and hook.get("trustStatus") in ("trusted", "managed") for hook in ours)
    wanted = len(EVENTS[CODEX])
    return (
        Problem(f"Codex trusts and runs only {running} of the {wanted} hooks in {plugin.folder}", TRUST)
        if running < wanted
        else None
    )


def probe_hook(plugin: Plugin, environ: Mapping[str, str]) -> Problem | None:
    """Run the installed hook command as its agent does, and check that it stops a forbidden call."""
    path = plugin.folder / loaded_folder(plugin.agent, plugin.receipt.version or VERSION) / HOOKS_FILE
    try:
        command = at(parse_object_untrusted(read_file(path) or b""), "hooks", PRE_TOOL_USE, 0, "hooks", 0, "command")
        if not isinstance(command, str):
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
    reply = at(parse_object_untrusted(done.stdout), "hookSpecificOutput")
    if done.returncode or at(reply, "permissionDecision") not in (
        ("deny",) if plugin.agent == CODEX else ("deny", "ask")
    ):
        return Problem(f"the hook in {path} lets a force push pass", UPGRADE)
    reason = str(at(reply, "permissionDecisionReason"))
    return (
        Problem(f"the hook stops every call: {reason}", UPGRADE)
        if reason.startswith("HiveMesh could not check")
        else None
    )


def probe_tools(plugin: Plugin, environ: Mapping[str, str], *, has_node: bool) -> Problem | None:
    """Run the installed MCP server as its agent does, and check that it lists the tools and, with a node, answers a
    call.
    """
    path = plugin.folder / loaded_folder(plugin.agent, plugin.receipt.version or VERSION) / SERVERS_FILE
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


def at(value: Any, *keys: str | int) -> Any:
    """Return a part of a JSON value; None if the value has another shape."""
    try:
        for key in keys:
            value = value[key]
    except (LookupError, TypeError):
        return None
    return value
