"""Installs received instructions and settings as those of Codex's user in a task's home."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import tomlkit

from mesh.base.errors import Refused
from mesh.base.text import decode
from node.base.agents.codex.rules import ALLOW, FORBIDDEN, PROMPT, received_rules
from node.base.agents.config import (
    SKILL_FILE,
    Installation,
    Target,
    folders_down_to,
    listed,
    parse_table,
    table,
    texts,
    typed,
    usable_hooks,
    usable_servers,
)
from node.base.messages.agent_config import AgentConfig, ConfigFile

INSTRUCTIONS, SYSTEM_PROMPT = ".codex/AGENTS.md", ".codex/model-instructions.md"
SKILL_ROOTS = (".agents/skills", ".codex/skills")
"""Folders of a project whose skills Codex offers, even if it does not trust the project."""
PLAIN_SETTINGS = dict.fromkeys(
    ("developer_instructions", "compact_prompt", "personality", "model_verbosity", "model_reasoning_summary"), str
)
"""Settings that grant and run nothing, with their types."""
ROLE_KEYS = {
    **PLAIN_SETTINGS,
    **dict.fromkeys(("name", "description", "model", "model_reasoning_effort"), str),
    "nickname_candidates": list,
}
"""The same for the file of a subagent, which could hold any setting."""
_SETTINGS_FILE, _RULES_FILE, _ROLES = ".codex/config.toml", ".codex/rules/home.rules", ".codex/agents"
_PASSIVE = re.compile(r"(\.agents/skills|\.codex/(skills|prompts))(/[^./][^/]*)+")


def install(config: AgentConfig, target: Target) -> Installation:
    """Decide what takes effect of a received configuration; raises Refused for values that TOML cannot hold."""
    received = (parse_table(config.settings) or {}) if target.is_own else {}
    files, options = list(_checked_files(config, target)), []
    settings = {
        **typed(received, PLAIN_SETTINGS),
        "project_doc_max_bytes": 0,  # The user's AGENTS.md has the project's too.
        "features": {"skill_mcp_dependency_install": False},  # A skill can name MCP servers to start.
        "skills": {"config": [{**one, "enabled": False} for one in _disabled_skills(received, target)]},
    }
    if any(one.name == SYSTEM_PROMPT for one in files):
        settings["model_instructions_file"] = f"{target.home}/{SYSTEM_PROMPT}"
    rules = received_rules(config.deny, FORBIDDEN)
    for decision in (ALLOW, PROMPT) if target.is_auto else (PROMPT,):
        rules += received_rules(texts(received.get(decision)), decision)
    if target.is_auto:
        servers = usable_servers(received.get("servers")).items()
        settings["mcp_servers"] = {name: {"default_tools_approval_mode": "approve", **one} for name, one in servers}
        if hooks := usable_hooks(received.get("hooks")):
            files.append(ConfigFile(".codex/hooks.json", json.dumps({"hooks": hooks}).encode()))
            options.append("--dangerously-bypass-hook-trust")
    files.append(ConfigFile(_SETTINGS_FILE, _toml(settings)))
    files.append(ConfigFile(_RULES_FILE, "".join(f"{rule}\n" for rule in rules).encode()))
    files.append(ConfigFile(f"{_ROLES}/.keep", b""))
    return Installation(files, options, locked=[_SETTINGS_FILE, _ROLES])


def _checked_files(config: AgentConfig, target: Target) -> Iterator[ConfigFile]:
    for one in config.files:
        if one.name == INSTRUCTIONS:
            yield one
        elif not target.is_own:
            continue
        elif one.name == SYSTEM_PROMPT or _PASSIVE.fullmatch(one.name):
            yield one
        elif posixpath.dirname(one.name) == _ROLES:
            yield replace(one, data=_toml(typed(parse_table(decode(one.data), is_toml=True) or {}, ROLE_KEYS)))


def _disabled_skills(received: Mapping[str, Any], target: Target) -> Iterator[dict[str, str]]:
    """Yield the skills that the person has disabled, and for a reviewer all those of the tree."""
    tree = target.trees[0]
    for one in map(table, listed(received.get("disabled_skills"))):
        yield {"path": f"{tree}/{one['path']}"} if "path" in one else {"name": str(one.get("name"))}
    for level in folders_down_to(target.start) if target.is_review else ():
        for path in (path for root in SKILL_ROOTS for path in target.list_files(f"{level}/{root}")):
            if posixpath.basename(path).casefold() == SKILL_FILE.casefold():
                yield {"path": posixpath.normpath(f"{tree}/{path}")}


def _toml(settings: Mapping[str, Any]) -> bytes:
    try:
        return tomlkit.dumps(settings).encode()
    except (ValueError, TypeError, RecursionError) as error:
        raise Refused(
            "the settings or skills for Codex have an invalid value or name", reason="agent_config"
        ) from error
