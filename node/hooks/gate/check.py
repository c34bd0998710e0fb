"""The gate's entry: gathers the call and the rules in force, and returns the decision."""

from __future__ import annotations

import os
import time

from node.base.agents.registry import find_hook
from node.base.projects.work_tree import TreeFinder, is_within, resolved, use_node_git
from node.hooks.gate.call import Call
from node.hooks.gate.compiled import read_role, read_session_facts
from node.hooks.gate.decide import Decider, names_command_or_path, outcome, too_large, without_own_rules_mark
from node.hooks.gate.repository import RulesInForce
from node.hooks.protocol import BY_OWN_RULES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from node.hooks.gate.pauses import Count

SUBJECT_CHARS_MAX = 2000
"""Characters of a decision's subject; the rest is cut."""
_NO_RULES: dict[str, Any] = {"rules": [], "danger": "ask", "protected": [], "tree": None, "project": None}
_DAMAGED = "its file of compiled rules is damaged or missing"


def check_call(
    gate_dir: str,
    compiled: dict[str, Any] | None,
    *,
    agent: str,
    session: str,
    cwd: str,
    tool: str,
    tool_input: object,
    remember: bool = True,
    facts: dict[str, Any] | None = None,
    count: Count | None = None,
    task: bool = False,
    claims: bool = False,
    brakes: bool = True,
    on_read: Callable[[Call], None] = lambda _: None,
) -> dict[str, Any]:
    """Decide about a tool call; blocks while it reads files, and once per commit for git.

    Args:
        gate_dir: The gate's folder; it may be read-only or missing.
        compiled: The result of ``read_compiled``. With None, every call that no repository denies asks.
        agent: The agent's name.
        session: Its session's id, or empty.
        cwd: The session's folder.
        tool: The agent's name of the tool.
        tool_input: The tool's arguments; any JSON value.
        remember: Store the lines and repositories that the call meets.
        facts: The session's figures in place of the stored ones, and perhaps the local ``hour``.
        count: Returns the reached ones among some limit lines, for a project; by default those that the node stored
            last.
        task: The session is that of a delegated task.
        claims: Add the fields by which the node judges the call's writes, unless it is denied.
        brakes: Apply pauses and limits too.
        on_read: Gets the call as the gate has read it, with the commands behind unknown wrappers.

    Returns:
        The decision as JSON values. ``reason`` is the sentence for dialog and agent; ``subject`` is not redacted.
    """
    started = time.perf_counter()
    own = compiled or _NO_RULES
    use_node_git(gate_dir)
    call = Call(cwd, tool, tool_input, os.path.dirname(gate_dir), own.get("agents"))
    if call.may_have_unknown_wrapper():
        from node.hooks.gate.guessed import with_guessed

        call = with_guessed(call)
    call.is_saved = not task
    on_read(call)
    repositories = RulesInForce(gate_dir, remember=remember, built_in=own["tree"])
    repositories.add_session(agent, session, call.trees())
    if os.path.lexists(f"{gate_dir}/carried"):  # Most machines have none, and are spared the import.
        from node.hooks.gate.carried import read_carried

        own = {
            **own,
            "rules": [
                *own["rules"],
                *read_carried(gate_dir, dict.fromkeys([session, call.tree.top, *repositories.tops])),
            ],
        }
    start = own.get("start") or repositories.start
    if start and (hook := find_hook(agent)) and hook.reports_call_folder:
        began_in = call.finder.nearest(resolved(start))
        if not call.tree.git_dir or not is_within(call.tree.common_dir, os.path.dirname(began_in.common_dir)):
            call.own_top = call.certain.own_top = began_in.top

    def read_facts() -> dict[str, Any]:
        role = "" if task else read_role(gate_dir, agent, session, start or resolved(cwd))
        return {"role": role, **(read_session_facts(gate_dir, agent, session) if facts is None else facts)}

    decided = Decider(call, own, repositories, agent, read_facts).decide()
    if decided["verdict"] != "deny" and call.may_imply_calls():
        decided = _with_implied(decided, call, own, repositories, agent, read_facts)
    if compiled is None and decided["verdict"] != "deny":
        decided = outcome(
            "ask",
            "rule",
            [("rules.json", _DAMAGED)],
            f"{_DAMAGED}. `hivemesh up` or `hivemesh config reload` writes it again.",
        )
    project = own["project"] or call.tree.project()
    limits = [*own.get("limits", ()), *(rule for rule in repositories.rules.values() if rule["action"] == "limit")]
    if brakes and (limits or os.path.lexists(f"{gate_dir}/pauses.json")) and not _is_way_out(agent, tool):
        from node.hooks.gate.pauses import clone_names, with_brakes

        # A session's use counts for the project in which it began, wherever its calls take place.
        first_tree = call.finder.nearest(resolved(start)) if start else call.tree
        charged, names = own["project"] or first_tree.project(), clone_names(gate_dir, own, limits, first_tree)
        decided = with_brakes(
            decided,
            gate_dir,
            limits,
            agent=agent,
            session=session,
            project=charged,
            count=count,
            task=task,
            names=names,
        )
    if claims and (call.changes or call.problem) and decided["verdict"] != "deny":
        from node.hooks.gate.claims import claim_fields

        decided = _with_claims(decided, claim_fields(call.certain), gate_dir, agent, session)
    return {
        "decision": os.urandom(8).hex(),
        "at": time.time_ns() // 1_000_000,
        "session": session,
        "project": project,
        "tool": call.tool,
        "subject": call.subject[:SUBJECT_CHARS_MAX].encode(errors="replace").decode(),
        **decided,
        "confidence": None if decided["verdict"] == "none" else 1.0,
        "took_ms": round((time.perf_counter() - started) * 1000, 1),
        "person": None,
        "outcome": None,
    }


def _with_implied(
    decided: dict[str, Any],
    call: Call,
    compiled: dict[str, Any],
    repositories: RulesInForce,
    agent: str,
    read_facts: Callable[[], dict[str, Any]],
) -> dict[str, Any]:
    """Make a decision stricter by the lines that the calls match for which this one stands."""
    lines = filter(names_command_or_path, (*repositories.rules.values(), *compiled["rules"]))
    if not any(call.unknown_tools or "path" in line for line in lines):
        return decided
    from node.hooks.gate.implied import TooLarge, implied_calls

    try:
        calls = implied_calls(call, os.path.dirname(repositories.gate_dir))
    except TooLarge:
        return too_large()
    for implied in calls:
        stricter = Decider(implied, compiled, repositories, agent, read_facts).decide_by_lines()
        if stricter and stricter["verdict"] == "deny":
            return stricter
        if stricter and decided["verdict"] != "ask":
            decided = stricter
        elif stricter and BY_OWN_RULES not in stricter:
            decided = without_own_rules_mark(decided)
    return decided


def _is_way_out(agent: str, tool: str) -> bool:
    hook = find_hook(agent)
    return bool(hook and hook.way_out and hook.way_out == tool)


def _with_claims(
    decided: dict[str, Any], fields: dict[str, Any], gate_dir: str, agent: str, session: str
) -> dict[str, Any]:
    if "writes" in fields and os.path.lexists(f"{gate_dir}/exclusive.json"):
        from node.hooks.gate.expired_claims import lapse_outcome

        if denial := lapse_outcome(gate_dir, agent, session, fields["writes"]):
            return {**decided, **denial}
    return {**decided, **fields}


def meet(gate_dir: str, agent: str, session: str, cwd: str) -> None:
    """Put a session under the rules of the folder in which it begins."""
    use_node_git(gate_dir)
    RulesInForce(gate_dir, remember=True).add_session(
        agent, session, TreeFinder().around(resolved(cwd)), start=resolved(cwd)
    )
