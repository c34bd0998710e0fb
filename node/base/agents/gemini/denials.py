"""Reads the denials in Gemini CLI's settings and policies."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from typing import Any

from node.base.agents.config import Collector, listed, table, texts
from node.base.agents.gemini.hook import PART
from node.base.agents.parts.plugin import at
from node.base.agents.plain_config import UNTRANSLATABLE, permission


def denials(found: Collector, layers: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield the excluded tools, those that are missing from a list of the only ones, and what policies deny."""
    origin = found.origin
    places = [f"{origin.folder}/policies", *(f"{level}/.gemini/policies" for level in origin.levels)]
    for settings in layers:
        for entry in texts(at(settings, "tools", "exclude")):
            tool, _, prefix = entry.removesuffix(")").partition("(")
            # The name of a tool's class, such as WriteFileTool, is valid too.
            yield permission("gemini", re.sub("(File)?Tool$", "", tool).replace("Shell", "Bash"), prefix)
        if only := texts(at(settings, "tools", "core")):
            if unknown := sorted(set(only) - PART.tools.keys()):
                found.leave_out(UNTRANSLATABLE, f"all tools but {unknown[0]}")
            allowed = {permission("gemini", tool) for tool in only}
            yield from sorted({permission("gemini", tool) for tool in PART.tools} - allowed)
        places += [os.path.join(origin.start, os.path.expanduser(one)) for one in texts(settings.get("policyPaths"))]
    paths = [path for place in places for path in (place, *(f"{place}/{name}" for name in found.names_in(place)))]
    rules = [table(one) for path in paths if path.endswith(".toml") for one in listed(found.settings(path).get("rule"))]
    for rule in rules:
        # A task has no MCP servers, and is not in plan mode.
        if rule.get("decision") == "deny" and "mcpName" not in rule and rule.get("modes") != ["plan"]:
            yield from _of_policy(found, rule, rules)


def _of_policy(found: Collector, rule: dict[str, Any], rules: Sequence[dict[str, Any]]) -> Iterator[str]:
    if prefixes := _each(rule.get("commandPrefix")):
        yield from (f"Bash({prefix})" for prefix in prefixes)
        return
    allowed = {tool for one in rules if one.get("decision") != "deny" for tool in _each(one.get("toolName"))}
    for tool in _each(rule.get("toolName")) or ["*"]:
        has_exceptions = tool in allowed or (tool == "*" and allowed)
        if has_exceptions or rule.keys() & {"argsPattern", "commandRegex", "toolAnnotations"}:
            found.leave_out(UNTRANSLATABLE, f"{tool}, which has exceptions or a regular expression")
        yield permission("gemini", tool)


def _each(value: object) -> list[str]:
    return texts([value]) or texts(value)
