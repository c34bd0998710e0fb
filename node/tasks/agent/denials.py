"""The denials that travel with work: this machine's ``deny`` and ``ask`` rules, and those of agents' own settings.

They travel as lines of rules that mean the same in any copy of the work tree. The functions block.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from hive.shell.placeholders import fits
from mesh.base.errors import Refused
from node.base.agents.catalog import TASK_AGENTS, task_part
from node.base.agents.config import Collector, Origin, is_within, patterns_from_top
from node.base.agents.denials import ClosedPath, Pairs, can_be_exception, rule_path
from node.base.config.gate_rules import InvalidRule, Rule, format_rule, parse_rule_untrusted
from node.base.messages.agent_config import CARRIED_BYTES_MAX, AgentConfig
from node.base.projects.clones import is_restricted_as, restricted_by_name
from node.base.projects.work_tree import TreeFinder
from node.base.storage.checksummed import read_object, store_object
from node.hooks.gate.call import Call
from node.hooks.gate.carried import read_carried
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.decide import Decider
from node.hooks.gate.patterns import TREE
from node.hooks.gate.repository import RulesInForce
from node.tasks.agent.config_files import ProjectFiles
from node.tasks.agent.logins import login_folder, login_folders
from node.tasks.state.context import TaskContext

_CAUTION = ("deny", "ask")
HANDED_OVER = "handed-over"
"""Empty folder in that of a terminal; while it exists, the denials of the agent before it hold in its tree."""
_INHERITANCE = "denials.json"
"""File in the folder of an agent's task with all its denials, for the tasks that it starts and an agent that takes
over.
"""


def origin_at(context: TaskContext, folder: str) -> Origin:
    """Describe a folder of this machine as the place where an agent starts."""
    start = os.path.realpath(folder)
    tree = TreeFinder().nearest(start)
    main_top = os.path.dirname(tree.common_dir) if tree.linked else ""
    return Origin(os.path.realpath(context.shell.home), "", tree.top, start, main_top, context.environment)


def read_denials(agent: str, origin: Origin) -> tuple[list[str], list[str]]:
    """Read an agent's denials in its own form, and the lines for what its sandbox closes.

    Raises:
        Refused: Some may be missing.
    """
    found = Collector(ProjectFiles(origin.top), origin)
    denials = task_part(agent).config().denials(found)
    closed = sandbox_lines(agent, found)
    for kind, names in found.left_out.items():
        raise Refused(
            f"the agent's denials cannot be applied, because of {kind} {names[0]}",
            reason="agent_config",
            hint="correct that file, or replace its denials by rules: hivemesh rule add",
        )
    return denials, closed


def with_managed_denials(context: TaskContext, agent: str, config: AgentConfig, tree: Path, cwd: Path) -> AgentConfig:
    """Add the denials of this machine's managed settings, which a task's sandbox does not show; raises Refused."""
    home, folder = os.path.realpath(context.shell.home), str(login_folder(context, agent, ""))
    origin = Origin(home, folder, os.path.realpath(tree), os.path.realpath(cwd), is_managed_only=True)
    denials, closed = read_denials(agent, origin)
    # They come last, where no exception of the sender cancels them.
    return replace(config, deny=(*config.deny, *denials), rules=(*config.rules, *closed))


def sandbox_lines(agent: str, found: Collector) -> list[str]:
    """Write the paths that an agent's own sandbox closes as portable lines; raises Refused."""
    paths = dict.fromkeys(task_part(agent).config().closed_paths(found))
    rules = [pairs for closed in paths for pairs in _closed_rules(closed, found.origin)]
    return [_parse(line).text for line in dict.fromkeys(denial_lines(rules))]


def _closed_rules(closed: ClosedPath, origin: Origin) -> Iterator[Pairs]:
    # A link outside the tree may be another way into it. One in the tree must open nothing.
    openings = [path if is_within(path, origin.top) else os.path.realpath(path) for path in closed.openings]
    for pattern in dict.fromkeys((closed.pattern, os.path.realpath(closed.pattern))):
        inner = [path for path in openings if "**" in patterns_from_top(pattern, path)]
        if origin.top:
            yield from _rules_in_tree(pattern, inner, origin.top, is_readable=closed.is_readable)
    # The task has its own home and system, so only a command that names such a path is denied.
    pattern = closed.pattern
    has_openings = any("**" in patterns_from_top(pattern, path) for path in closed.openings)
    if not (closed.is_readable or has_openings or is_within(pattern, origin.top)):
        path = f"~{pattern.removeprefix(origin.home)}" if is_within(pattern, origin.home) else f"/{pattern}"
        yield {"tool": "Bash", "path": rule_path(path)}


def _rules_in_tree(pattern: str, openings: Iterable[str], top: str, *, is_readable: bool) -> Iterator[Pairs]:
    rests = [rest for path in openings for rest in patterns_from_top(path, top)]
    if "**" in rests:
        return
    exceptions = [f"./{rest}" for rest in dict.fromkeys(rests) if can_be_exception(rest) and not rest.startswith("../")]
    for rest in patterns_from_top(pattern, top):
        if rest in rests or (is_readable and rest.startswith("../")):
            continue
        pairs = {"path": rule_path(f"/{rest}"), "sandbox": "yes"}
        if is_readable:
            pairs["tool"] = "Edit"
        if exceptions:
            pairs["except"] = "|".join(exceptions)
        yield pairs


def closes_reading(rule: Mapping[str, Any]) -> bool:
    """Check whether a compiled rule keeps commands from reading files. With ``tool=Read`` alone it binds only calls."""
    if rule["action"] != "deny" or "path" not in rule or rule.keys() & {"words", "command", "url"}:
        return False
    tool = rule.get("tool", "*").lower()
    return tool == "*" or (tool == "read" and "sandbox" in rule)


def closes_writing(rule: Mapping[str, Any]) -> bool:
    """Check whether a compiled rule makes files read-only for commands."""
    return "sandbox" in rule and "path" in rule and rule.get("tool", "").lower() == "edit"


def agent_lines(context: TaskContext, agent: str, origin: Origin) -> list[str]:
    """Translate the denials of an agent's settings into portable lines; raises Refused.

    A call does not tell which of the agent's logins its session uses, so those of all logins hold.
    """
    if agent not in TASK_AGENTS:
        return []
    lines = [line for folder in login_folders(context, agent) for line in login_lines(agent, origin, folder)]
    return list(dict.fromkeys(lines))


def login_lines(agent: str, origin: Origin, folder: Path) -> list[str]:
    """Translate the denials that hold under one login of an agent; raises Refused."""
    denials, closed = read_denials(agent, replace(origin, folder=os.path.realpath(folder)))
    return [*portable_lines(denial_lines(task_part(agent).config().as_rules(denials)), origin), *closed]


def agent_gate(context: TaskContext, agent: str, folder: str) -> dict[str, Any]:
    """Compile the denials of the settings of an agent that works in a folder, for :func:`denial_of`; raises Refused."""
    lines = agent_lines(context, agent, origin_at(context, folder))
    return {**compile_rules(()), "rules": compile_carried(lines)}


def denial_of(compiled: dict[str, Any], agent: str, folder: str, tool: str, tool_input: dict[str, str]) -> str:
    """Return the line that denies a call, such as ``Read`` with a ``file_path``; empty if none does."""
    decision = check_call(
        os.devnull,
        compiled,
        agent=agent,
        session="",
        cwd=folder,
        tool=tool,
        tool_input=tool_input,
        remember=False,
        brakes=False,
    )
    is_denied = decision["verdict"] == "deny" and decision["source"] != "danger"
    return decision["because"][0]["text"] if is_denied else ""


def path_denial(compiled: dict[str, Any], agent: str, top: str, tool: str, path: str) -> str:
    """Return the one of some rules that denies a path of a tree; empty if none does. The tree's own are not read."""
    call = Call(top, tool, {"file_path": f"{top}/{path}"}, os.devnull, compiled.get("agents"))
    decided = Decider(call, compiled, RulesInForce(os.devnull, remember=False), agent, dict).decide_by_lines()
    return decided["because"][0]["text"] if decided and decided["verdict"] == "deny" else ""


def machine_lines(context: TaskContext, origin: Origin, project: str = "", callers: Collection[str] = ()) -> list[str]:
    """List, as portable lines, the ``deny`` and ``ask`` rules that hold here for a work tree.

    Args:
        context: Shared dependencies of the task code.
        origin: The place of the work.
        project: Its project, if it may have no work tree.
        callers: Agents whose rules must bind every agent.

    Raises:
        Refused: A repository's rules cannot be read.
    """
    gate_dir = context.settings.gate_dir
    trees = TreeFinder().around(origin.top) if origin.top else []
    repositories = RulesInForce(gate_dir, remember=False)
    if trees:
        repositories.add_session("", "", trees)
    for note in repositories.broken:
        if not note["file"].startswith("HEAD:"):  # Git may only be slow, and the copy has the commit too.
            message = f"the rules at {note['file']}:{note['line']} cannot be read: {note['why']}"
            raise Refused(message, reason="agent_config", hint="see hivemesh rule check")
    names = [*restricted_by_name(gate_dir, project), *(tree.project() or "" for tree in trees)]
    lines = []
    for rule in map(parse_rule_untrusted, (*context.settings.rules, *repositories.rules)):
        pairs = dict(rule.pairs)
        wanted = pairs.pop("project", "*")  # The other machine may know the project by another name.
        if pairs.get("agent") in callers:
            del pairs["agent"]
        if rule.action in _CAUTION and (
            any(fits(wanted, name) for name in ("", *names))
            or any(is_restricted_as(gate_dir, wanted, tree) for tree in trees)
        ):
            lines.append(format_rule(rule.action, pairs if pairs.keys() - {"say"} else {"tool": "*", **pairs}))
    return portable_lines(lines, origin, [tree.top for tree in trees[1:]])


def received_lines(context: TaskContext, *keys: str) -> list[str]:
    """List the lines that came to this machine with a work tree or a session."""
    return [rule["text"] for rule in read_carried(context.settings.gate_dir, keys)]


def denial_lines(rules: Iterable[Pairs]) -> list[str]:
    """Write the translated denials of an agent's settings."""
    return [format_rule("deny", {**pairs, "say": "Your user's settings deny this."}) for pairs in rules]


def portable_lines(lines: Iterable[str], origin: Origin, outer_tops: Sequence[str] = ()) -> list[str]:
    """Add, for each line that names a path of the work tree from outside, one that names it from the top.

    Raises:
        Refused: A line is invalid.
    """
    found = []
    for rule in map(_parse, lines):
        found.append(rule.text)
        pairs = dict(rule.pairs)
        if "command" in pairs and pairs.get("exact") != "yes":
            pairs["command"] = with_tree_mark(pairs["command"], origin)
        found.append(format_rule(rule.action, pairs))
        for path in _paths_from_top(pairs, origin, outer_tops):
            found.append(format_rule(rule.action, {**pairs, "path": path}))
    return list(dict.fromkeys(found))


def with_tree_mark(command: str, origin: Origin) -> str:
    """Replace the spellings of the work tree's top in a command."""
    if not origin.top:
        return command
    spellings = [origin.top, *(origin.top.replace(origin.home, home, 1) for home in ("~", "$HOME"))]
    return re.sub(rf"(?<![\w./-])({'|'.join(map(re.escape, spellings))})(?![\w.-])", TREE, command)


def _paths_from_top(pairs: Pairs, origin: Origin, outer_tops: Sequence[str]) -> Iterator[str]:
    pattern = pairs.get("path", "")
    is_anchored = pattern.startswith(("~", "/")) or "/" in pattern.rstrip("/")
    if not (origin.top and is_anchored):
        return
    if pairs.get("exact") == "yes":
        yield pattern.removeprefix(f"{origin.top}/")
        return
    places = [origin.home + pattern[1:]] if pattern.startswith("~") else [f"{top}/{pattern}" for top in outer_tops]
    if pattern.startswith("/"):
        places.append(pattern)
    for place in (*places, *map(os.path.realpath, places)):
        yield from (f"./{rest}" for rest in patterns_from_top(os.path.normpath(place), origin.top))


def _parse(line: str) -> Rule:
    try:
        rule = parse_rule_untrusted(line)
    except InvalidRule as invalid:
        raise Refused(f"a denial cannot be applied: {invalid.message}", reason="agent_config") from invalid
    if rule.action not in _CAUTION:
        raise Refused("only deny and ask rules travel to another machine", reason="agent_config")
    return rule


def bounded(lines: Iterable[str]) -> tuple[str, ...]:
    """Return the lines to send, each once; raises Refused if they are too many."""
    unique = tuple(dict.fromkeys(lines))
    if len("\n\n\n".join(unique).encode()) > CARRIED_BYTES_MAX:
        message = f"your deny and ask rules exceed the {CARRIED_BYTES_MAX >> 10} KiB that can be sent with a task"
        raise Refused(message, reason="limit", hint="remove some, or limit them with project=")
    return unique


def compile_carried(lines: Iterable[str]) -> list[dict[str, Any]]:
    """Compile lines that another machine may have written; raises Refused for any but ``deny`` and ``ask``."""
    return [_parse(line).compiled("a rule of the sender") | {"everywhere": True} for line in dict.fromkeys(lines)]


def gate_rules(agent: str, config: AgentConfig) -> list[dict[str, Any]]:
    """Compile what a task's gate enforces of its configuration; raises Refused."""
    return compile_carried([*config.rules, *denial_lines(task_part(agent).config().for_gate(config.deny))])


def store_inheritance(folder: Path, agent: str, config: AgentConfig) -> list[str]:
    """Store and return all denials of a task as lines; raises OurFault."""
    lines = [*config.rules, *denial_lines(task_part(agent).config().as_rules(config.deny))]
    store_object(str(folder / _INHERITANCE), {"lines": list(dict.fromkeys(lines))}, durable=False)
    return lines


def load_inheritance(folder: Path) -> list[str]:
    """Return these lines, or none for a task in which no agent has started; raises Refused."""
    path = folder / _INHERITANCE
    stored = read_object(str(path)) if path.exists() else {"lines": []}
    if stored is None:
        raise Refused(f"the denials in {path} cannot be read", reason="agent_config", hint="start a new task")
    return list(stored["lines"])
