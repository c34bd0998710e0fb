"""Installs received instructions and settings as those of Claude Code's user in a task's home."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator
from dataclasses import replace

from mesh.base.errors import Refused
from mesh.base.text import decode
from node.base.agents.claude.markdown import make_passive
from node.base.agents.claude.permissions import escaped, placed_rules
from node.base.agents.config import Installation, Target, parse_table, texts, typed, usable_hooks, usable_servers
from node.base.messages.agent_config import AgentConfig, ConfigFile

INDEX, COPIES = ".claude/CLAUDE.md", ".claude/instructions"
SETTINGS_FILE = ".claude/settings.json"
UNPROMPTED = ("Bash", "Edit", "Write", "Read", "WebFetch", "WebSearch", "Skill")
"""Tools that need no prompt with ``--auto``, and in a job if a sandbox or the gate for reading limits them."""
PLAIN_SETTINGS = {
    **dict.fromkeys(("language", "outputStyle"), str),
    **dict.fromkeys(("alwaysThinkingEnabled", "includeCoAuthoredBy", "includeGitInstructions"), bool),
}
"""Settings that grant and run nothing, with their types."""
_ARGUMENT_BYTES_MAX = 120 << 10
"""Bytes of the permissions on the command line; Linux takes 128 KiB in one argument, and the hooks need some."""
_SERVERS_FILE = ".claude/project-servers.json"
_HOOKS_PLUGIN = ".claude/skills/hivemesh-project"
"""Plugin with the project's hooks. In a file of settings, one invalid hook would void all the rest."""
_INSTRUCTIONS = re.compile(r"\.claude/(CLAUDE\.md|(instructions|rules)/.+)")
_DEFINITIONS = re.compile(r"\.claude/(skills|agents|commands|output-styles)(/[^./][^/]*)+")
"""No part may be hidden, since ``.claude-plugin`` would make a skill a plugin, with hooks and servers."""


def is_definition(name: str) -> bool:
    """Check whether a file in the home defines a skill, a command or a subagent, and does not only support one."""
    if name.startswith(".claude/skills/"):
        return posixpath.basename(name).casefold() == "skill.md"
    return _DEFINITIONS.fullmatch(name) is not None


def install(config: AgentConfig, target: Target) -> Installation:
    """Decide what takes effect of a received configuration; raises Refused for too many permissions."""
    settings = (parse_table(config.settings) or {}) if target.is_own else {}
    files, options = list(_checked_files(config, target)), []
    allow = [f"Read(/{escaped(path)}{below})" for path in target.given for below in ("", "/**")]
    fixed = {
        "deny": placed_rules(config.deny, target.trees),
        "ask": placed_rules(texts(settings.get("ask")), target.trees),
    }
    if any(one.name.startswith(".claude/skills/") for one in files):
        allow.append("Read(~/.claude/skills/**)")
    if target.is_auto:
        allow += [*UNPROMPTED, "mcp__hivemesh", *placed_rules(texts(settings.get("allow")), target.trees)]
        if hooks := usable_hooks(settings.get("hooks")):
            files.append(_json_file(f"{_HOOKS_PLUGIN}/.claude-plugin/plugin.json", name="hivemesh-project"))
            files.append(_json_file(f"{_HOOKS_PLUGIN}/hooks/hooks.json", hooks=hooks))
        if servers := usable_servers(settings.get("servers")):
            files.append(_json_file(_SERVERS_FILE, mcpServers=servers))
            options += ["--mcp-config", f"{target.home}/{_SERVERS_FILE}"]
            allow += ["mcp__" + re.sub(r"[^A-Za-z0-9_-]", "_", name) for name in servers]
    if len(json.dumps(fixed, ensure_ascii=False).encode()) > _ARGUMENT_BYTES_MAX:
        raise Refused(
            "the deny and ask permissions do not fit on the agent's command line; remove some", reason="limit"
        )
    home = target.home if re.fullmatch(r"[\w./ -]+", target.home) else "**"
    fixed_settings = {
        "permissions": fixed,
        "disableAllHooks": False,
        "disableSkillShellExecution": True,
        # The user's instructions may import any file, such as the login. This leaves them only the copies.
        "claudeMdExcludes": [f"!{home}/.claude/{{CLAUDE.md,instructions/**,rules/**}}"],
    }
    user_settings = {**typed(settings, PLAIN_SETTINGS), "permissions": {"allow": allow}}
    return Installation(files, options, user_settings, fixed_settings, locked=[SETTINGS_FILE])


def _checked_files(config: AgentConfig, target: Target) -> Iterator[ConfigFile]:
    def is_file(path: str) -> bool:
        return any(target.list_files(posixpath.join(target.start, path)))

    for one in config.files:
        if _INSTRUCTIONS.fullmatch(one.name):
            yield one
        elif not target.is_own or not _DEFINITIONS.fullmatch(one.name) or one.name.lower().startswith(_HOOKS_PLUGIN):
            continue
        elif is_definition(one.name):
            yield replace(one, data=make_passive(decode(one.data), is_file, is_auto=target.is_auto).encode())
        else:
            yield one


def _json_file(path: str, **content: object) -> ConfigFile:
    return ConfigFile(path, json.dumps(content).encode())
