"""Collects the instructions and settings that Codex would load at home."""

from __future__ import annotations

import posixpath
from functools import reduce
from typing import Any

from mesh.base.text import decode
from node.base.agents.codex.install import INSTRUCTIONS, PLAIN_SETTINGS, ROLE_KEYS, SKILL_ROOTS, SYSTEM_PROMPT
from node.base.agents.codex.managed import SYSTEM_FOLDER
from node.base.agents.codex.rules import ALLOW, FORBIDDEN, PROMPT, read_rules
from node.base.agents.codex.sources import read_sources, settings_folders
from node.base.agents.config import SKILL_FILE, Collector, is_within, listed, table, texts, typed
from node.base.agents.credentials import merged_settings
from node.base.agents.parts.plugin import at
from node.base.messages.agent_config import AgentConfig, ConfigFile

_NAMES = ("AGENTS.override.md", "AGENTS.md")
_PROJECT_DOC_BYTES = 32 << 10
"""Codex's default for ``project_doc_max_bytes``."""
_OWN_FEATURES = ("hooks", "plugins")
_HANDLED = (
    *PLAIN_SETTINGS,
    *("model", "model_reasoning_effort", "model_instructions_file", "profile", "profiles", "hooks", "mcp_servers"),
    *(
        "features",
        "plugins",
        "skills",
        "permissions",
        "default_permissions",
        "project_doc_fallback_filenames",
        "project_doc_max_bytes",
    ),
    # These concern the screen, the login, the installation, or the sandbox in whose place HiveMesh's stands.
    *("tui", "notice", "notify", "history", "analytics", "feedback", "projects", "marketplaces", "file_opener"),
    *("model_provider", "model_providers", "openai_base_url", "cli_auth_credentials_store", "approval_policy"),
    *("check_for_update_on_startup", "suppress_unstable_features_warning", "sandbox_mode", "sandbox_workspace_write"),
)


def _rules(found: Collector, decision: str) -> list[str]:
    lines = []
    for folder in (SYSTEM_FOLDER, *settings_folders(found)):
        for path in (f"{folder}/rules/{name}" for name in found.names_in(f"{folder}/rules") if name.endswith(".rules")):
            rules, is_complete = read_rules(decode(found.read(path) or b""))
            lines += rules[decision]
            if not is_complete:
                found.leave_out("the unsupported or invalid rules of", found.shown(path))
    for requirements in read_sources(found).requirements:
        for rule in map(table, listed(at(requirements, "rules", "prefix_rules"))):
            rules, is_complete = read_rules(_as_line(rule))
            lines += rules[decision]
            if not is_complete:
                found.leave_out("the invalid rules of", "Codex's requirements")
    return lines


def _as_line(rule: dict[str, Any]) -> str:
    """Write a rule of the requirements as a line of a ``.rules`` file."""
    pattern = [at(word, "token") or at(word, "any_of") for word in listed(rule.get("pattern"))]
    reason = str(rule.get("justification", ""))
    return f"prefix_rule(pattern={pattern!r}, decision={str(rule.get('decision'))!r}, justification={reason!r})"


def denials(found: Collector) -> list[str]:
    """List the commands that the project, the person and the organization forbid."""
    return _rules(found, FORBIDDEN)


def collect(found: Collector) -> AgentConfig:
    """Gather everything but the denials."""
    folders, sources = settings_folders(found), read_sources(found)
    personal = reduce(merged_settings, (*sources.defaults, sources.personal, *sources.managed))
    project = sources.project
    layers = [personal, *project]
    merged = {key: value for layer in (*layers, *sources.managed) for key, value in layer.items()}
    _add_instructions(found, merged)
    _add_system_prompt(found, dict(zip(folders, layers, strict=True)))
    _add_roles_and_prompts(found, folders)
    settings = typed(merged, PLAIN_SETTINGS)
    settings["disabled_skills"] = _add_skills(found, listed(table(personal.get("skills")).get("config")))
    settings[ALLOW] = found.with_auto("allow rules", found.without_secrets("allow rules", _rules(found, ALLOW)))
    settings[PROMPT] = _rules(found, PROMPT)
    own_hooks, *hooks = (found.settings(f"{folder}/hooks.json") for folder in folders)
    settings["hooks"] = found.hooks((personal, own_hooks), (*project, *hooks))
    servers: dict[str, Any] = {}
    for folder in folders[1:]:
        servers |= found.servers_in(f"{folder}/config.toml", "mcp_servers")
    # An entry without either only changes one of the person's servers, and alone it would keep Codex from starting.
    whole = {name: one for name, one in servers.items() if table(one).keys() & {"command", "url"}}
    settings["servers"] = found.servers(table(personal.get("mcp_servers")), whole)
    found.leave_plugins(name for name, one in table(merged.get("plugins")).items() if table(one).get("enabled", True))
    # A task has hooks anyway, and its plugins are named above.
    features = {name: value for name, value in table(merged.get("features")).items() if name not in _OWN_FEATURES}
    if features:
        found.leave_out("your switches for optional features")
    found.leave_settings(merged, _HANDLED)
    if "default_permissions" in merged:
        found.leave_out("the permission profile's limits on the network")
    has_own_server = personal.get("model_provider", "openai") != "openai" or "openai_base_url" in personal
    model, effort = merged.get("model"), merged.get("model_reasoning_effort")
    return found.finish(settings, model, effort, has_own_server=has_own_server)


def _first_text(found: Collector, folder: str, names: tuple[str, ...]) -> str:
    return next(filter(None, (found.text(f"{folder}/{name}") for name in names)), "")


def _add_instructions(found: Collector, settings: dict[str, Any]) -> None:
    """Join the person's and the project's instructions as Codex does, with its limit."""
    left_bytes = settings.get("project_doc_max_bytes")
    if not isinstance(left_bytes, int):
        left_bytes = _PROJECT_DOC_BYTES
    parts = []
    for level in found.origin.levels:
        # The project must not fetch an ignored file, such as .env, by calling it instructions.
        more = texts(settings.get("project_doc_fallback_filenames"))
        more = [
            one for one in more if "/" not in one and (one.endswith(".md") or found.files.is_sent(f"{level}/{one}"))
        ]
        if data := _first_text(found, level, (*_NAMES, *more)).encode()[: max(0, left_bytes)]:
            parts.append(decode(data))
            left_bytes -= len(data)
    both = _first_text(found, found.origin.folder, _NAMES).strip(), "\n\n".join(parts)
    if text := "\n\n--- project-doc ---\n\n".join(filter(None, both)):
        found.add("AGENTS.md", ConfigFile(INSTRUCTIONS, text.encode()))


def _add_system_prompt(found: Collector, layers: dict[str, dict[str, Any]]) -> None:
    for folder, layer in layers.items():
        if isinstance(name := layer.get("model_instructions_file"), str):
            absolute = found.origin.home + name[1:] if name.startswith("~/") else name
            path = posixpath.normpath(posixpath.join(folder, absolute))
            may_read = found.origin.is_own and (folder == found.origin.folder or found.files.is_sent(path))
            if may_read and (text := found.text(path)):
                found.add(path, ConfigFile(SYSTEM_PROMPT, text.encode()))
            else:
                found.leave_out("your own system prompt")


def _add_roles_and_prompts(found: Collector, folders: list[str]) -> None:
    roles = {}
    for path in (f"{one}/agents/{name}" for one in folders for name in found.walk(f"{one}/agents", ".toml")):
        if found.may_take("subagents and commands") and (role := found.settings(path)):
            name = str(role.get("name", found.shown(path)))
            roles[name] = path
            for key in sorted(role.keys() - ROLE_KEYS.keys()):
                found.leave_out(f"{key} of", name)
    for number, path in enumerate(roles.values()):
        found.add(path, ConfigFile(f".codex/agents/{number}.toml", found.text(path).encode()))
    for name in found.walk(prompts := f"{found.origin.folder}/prompts", ".md"):
        if text := found.text(f"{prompts}/{name}"):
            found.add(f"{prompts}/{name}", ConfigFile(f".codex/prompts/{name}", text.encode()))


def _add_skills(found: Collector, choices: list[Any]) -> list[dict[str, str]]:
    """Take the skills that Codex does not find in the task's tree, and return those that the person has disabled."""
    origin = found.origin
    roots = {f"{origin.folder}/skills": ".codex/skills", f"{origin.home}/.agents/skills": ".agents/skills"}
    for number, root in enumerate(f"{level}/{root}" for level in origin.levels for root in SKILL_ROOTS):
        roots.setdefault(root, f".codex/skills/project-{number}")
    disabled = [one for one in map(table, choices) if one.get("enabled") is False]
    paths = [str(one["path"]) for one in disabled if "path" in one]
    for root, place in roots.items():
        for name in found.skills_in(root):
            is_in_tree = found.files.is_sent(f"{root}/{name}") and not origin.is_review
            if not is_in_tree and f"{root}/{name}/{SKILL_FILE}" not in paths:
                found.add_skill(f"{root}/{name}", f"{place}/{name}")
    named = [{"name": str(one["name"])} for one in disabled if "name" in one]
    return named + [{"path": found.shown(path)} for path in paths if is_within(path, origin.top)]
