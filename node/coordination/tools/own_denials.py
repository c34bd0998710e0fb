"""Applies the denials in an agent's own settings to the tool ``run``, whose command the agent itself does not check."""

from __future__ import annotations

import os
import re
from fnmatch import fnmatchcase
from typing import Any

from mesh.base.errors import Refused
from node.base.agents.catalog import TASK_AGENTS, task_part
from node.base.agents.config import Collector, Origin
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted
from node.base.projects.work_tree import TreeFinder
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.decide import quoted
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.logins import login_folder, logins_of
from node.tasks.state.context import TaskContext

_RULE_ID = "agent settings"


def check_own_denials(context: TaskContext, agent: str, folder: str, command: str) -> None:
    """Check a command that an agent wants to run on a copy of its folder. It blocks.

    Raises:
        Refused: The agent's settings deny the command, or a file that it reads.
    """
    if agent not in TASK_AGENTS:
        return
    rules = []
    for name, pattern in _denials(context, agent, os.path.realpath(folder)):
        pairs = {name: pattern, "tool": "Read"} if name == "path" else {name: pattern}
        try:
            rules.append(parse_rule_untrusted(format_rule("deny", pairs)).compiled(_RULE_ID))
        except InvalidRule:  # The agents take patterns that no rule can hold, so compare their text.
            if fnmatchcase(command, f"*{pattern}*"):
                raise _refusal(pattern) from None
    if not rules:
        return
    compiled: dict[str, Any] = {**compile_rules(()), "rules": rules}
    decision = check_call(
        context.settings.gate_dir,
        compiled,
        agent=agent,
        session="",
        cwd=folder,
        tool="Bash",
        tool_input={"command": command},
        remember=False,
        brakes=False,
    )
    for cause in decision["because"]:
        if cause["id"] == _RULE_ID and decision["verdict"] == "deny":
            raise _refusal(cause["text"])


def _denials(context: TaskContext, agent: str, start: str) -> list[tuple[str, str]]:
    """List the denied commands and files, each with the name of its pair in a rule."""
    tree = TreeFinder().nearest(start)
    main_top = os.path.dirname(tree.common_dir) if tree.linked else ""
    home = os.path.realpath(context.shell.home)
    config = task_part(agent).config()
    denials: list[str] = []
    # A call does not tell which of the agent's folders its session uses, so the denials of all of them hold.
    for folder in {login_folder(context, agent, ""), *(folder for _, folder in logins_of(context, agent))}:
        origin = Origin(home, os.path.realpath(folder), tree.top, start, main_top, context.environment)
        denials += config.denials(Collector(ProjectFiles(tree.top), origin))
    pairs = [("command", pattern) for pattern in config.denied_commands(denials)]
    for pattern in config.unreadable_paths(denials):
        with_stars = re.sub(r"(?:\\.|\?|\[[^\]/]*\]|\{[^}/]*\})+", "*", pattern)  # Rules know no other wildcard.
        pairs.append(("path", with_stars if pattern.startswith(("//", "~")) else f"/{tree.top}{with_stars}"))
    return list(dict.fromkeys(pairs))


def _refusal(denial: str) -> Refused:
    return Refused(
        f"your own settings deny this command, also on another machine: {quoted(denial)}",
        reason="agent_limit",
        hint="only your user can run it, or change those settings",
    )
