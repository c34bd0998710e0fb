"""Pauses and limits at the gate, from two files that exist only while the node has something to put into them.

``pauses.json`` has the paused sessions. ``limits.json`` has the reached limits, and how far each transcript was
counted.
"""

from __future__ import annotations

import os
import time

from node.base.config.project_names import names_of
from node.base.storage.checksummed import read_object
from node.hooks.gate.decide import outcome, quoted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from typing import Any

    from node.base.projects.work_tree import WorkTree

    Json = dict[str, Any]
    Count = Callable[[list[Json], str | None], list[Json]]

PAUSES, LIMITS = "pauses.json", "limits.json"
EVERY_SESSION = "*"
"""Key of the pauses in the gate of a sandbox, whose agent may give its session any id."""
ACTS = ("ask", "pause", "stop", "end")
"""Values of a limit's ``then``, the mildest first."""
_WAY_ON = " To go on, a person answers in `hivemesh inbox`."
END_TURN = "This session is paused: end your turn."
ENDS_AT_PROMPT = "ends_at_prompt"
"""Field of a pause that a person's next prompt ends, and of the verdict if the session has no other."""


def read_brakes(gate_dir: str, name: str) -> Json | None:
    """Read one of the two files: empty if it does not exist, None if it is damaged."""
    path = f"{gate_dir}/{name}"
    if not os.path.lexists(path):
        return {}
    return read_object(path) or (None if os.path.lexists(path) else {})


def pause_outcome(gate_dir: str, agent: str, session: str) -> Json | None:
    """Return the verdict on the calls of a paused session; None if it is not paused."""
    stored = read_brakes(gate_dir, PAUSES)
    if stored is None:
        return outcome(
            "ask",
            "hold",
            [(PAUSES, "damaged")],
            "its file of paused sessions is damaged. `hivemesh inbox` offers to write it again.",
        )
    pauses = stored.get(f"{agent} {session}") or stored.get(EVERY_SESSION)
    if not pauses:
        return None
    because = [(source, pause["reason"]) for source, pause in pauses.items()]
    reason = f" Its reason: {quoted(because[0][1])}." if because[0][1] else ""
    name = session[:13] if session.replace("-", "").replace("_", "").isalnum() else "NAME"
    way_on = f"To go on, a person runs `hivemesh session resume {name}`, and then sends a message."
    found = outcome("deny", "hold", because, f"a pause holds.{reason} {way_on} {END_TURN}")
    found |= {"ends_turn": True, "refuses_prompts": any(pause["stop"] for pause in pauses.values())}
    # The reason is written for the model, the notice for the person.
    if all(pause.get(ENDS_AT_PROMPT) for pause in pauses.values()):
        notice = f"You stopped this session. To continue, type a prompt, or run: hivemesh session resume {name}"
        return {**found, ENDS_AT_PROMPT: True, "notice": notice}
    return {**found, "notice": f"This session is paused.{reason} To continue: hivemesh session resume {name}"}


def applies(line: Mapping[str, Any], agent: str, project: str | None, *, task: bool, names: Sequence[str] = ()) -> bool:
    """Return whether a limit line binds a session; that of an unknown project is under the lines of all projects.

    ``names`` are those of the project's other clones.
    """
    is_in_project = project is None or line.get("project", project) in (*names_of(project), *names)
    return line.get("agent", agent) == agent and is_in_project and (task or line.get("per") != "task")


def clone_names(gate_dir: str, compiled: Mapping[str, Any], limits: Sequence[Json], tree: WorkTree) -> Sequence[str]:
    """List the projects of limit lines that are other names of a session's repository."""
    if compiled["project"]:
        return tuple(compiled.get("names", ()))
    if not (named := {line["project"] for line in limits if "project" in line} - {tree.project()}):
        return ()
    from node.base.projects.clones import is_restricted_as  # slow to import

    return [name for name in named if is_restricted_as(gate_dir, name, tree)]


def in_scope(
    counts: Sequence[Json], agent: str, session: str, project: str | None, lines: Sequence[Json]
) -> list[Json]:
    """Select the counts that a session shares."""
    projects = [*(names_of(project) if project else (project,)), *(line.get("project", project) for line in lines)]
    own = {"agent": [agent], "session": [session], "project": projects}
    return [one for one in counts if all(value in own[name] for name, value in one["scope"].items())]


def stored_standing(
    stored: Json, agent: str, session: str, project: str | None, lines: Sequence[Json] = ()
) -> list[Json]:
    """Select the reached limits of a session from the content of ``limits.json``; ``lines`` are those that bind it."""
    now_ms = time.time_ns() // 1_000_000
    reached = in_scope(stored.get("reached", ()), agent, session, project, lines)
    # Only the node can tell the end of a period from a clock that jumped.
    return [
        one if now_ms < (one["until_ms"] or now_ms + 1) else uncounted(one["rule"], "a new period has begun")
        for one in reached
    ]


def uncounted(rule: str, why: str, *, is_slow: bool = False) -> Json:
    """Build the standing of a limit for which the hook has no count."""
    cause = "in time (this machine is busy)" if is_slow else "(`hivemesh up -d` starts the node)"
    return {"rule": rule, "then": "ask", "why": f"cannot be checked: {why}, and the node has not counted it {cause}"}


def limit_outcome(lines: list[Json], reached: list[Json]) -> Json | None:
    """Return the verdict of the strictest reached limit among the lines in force; None if there is none."""
    by_text = {line["text"]: line for line in lines}
    found = sorted((one for one in reached if one["rule"] in by_text), key=lambda one: -ACTS.index(one["then"]))
    if not found:
        return None
    first, line = found[0], by_text[found[0]["rule"]]
    label = "Unchecked text from the repository" if "file" in line else "Text of the user's rule"
    why = f"the limit of {line['id']} {first['why']}. {label}: {quoted(line['text'])}."
    because = [(by_text[one["rule"]]["id"], one["rule"]) for one in found]
    if first["then"] == "ask":
        return outcome("ask", "limit", because, why)
    why += f"{_WAY_ON} {END_TURN}"
    return {**outcome("deny", "limit", because, why), "ends_turn": True, "refuses_prompts": first["then"] != "pause"}


def _before(limit: Json | None, decided: Json, *, task: bool) -> Json:
    """Put a brake's verdict before that of the later stages; it never weakens a denial, nor hides another question."""
    # The end of its turn would end the task.
    if task and limit and limit["verdict"] == "deny" and not limit["refuses_prompts"]:
        limit = outcome(
            "ask",
            limit["source"],
            [(one["id"], one["text"]) for one in limit["because"]],
            limit["reason"].partition(": ")[2].removesuffix(f" {END_TURN}").removesuffix(_WAY_ON),
        )
    if limit is None or (limit["verdict"] == "ask" and decided["verdict"] == "deny"):
        return decided
    if limit["verdict"] == decided["verdict"] == "ask":
        return {
            **limit,
            "because": (limit["because"] + decided["because"])[:8],
            "reason": f"{limit['reason']} {decided['reason']}",
        }
    return limit


def with_brakes(
    decided: Json,
    gate_dir: str,
    limits: list[Json],
    *,
    agent: str,
    session: str,
    project: str | None,
    count: Count | None,
    task: bool,
    names: Sequence[str] = (),
) -> Json:
    """Complete the verdict of the other stages, in the gate's order: pause, ``deny`` lines, limits, the rest."""
    paused = pause_outcome(gate_dir, agent, session)
    lines = [line for line in limits if applies(line, agent, project, task=task, names=names)]
    is_denied = decided["verdict"] == "deny" and decided["source"] != "danger"
    if lines and not is_denied and (paused is None or paused["verdict"] == "ask"):
        reached = (
            count(lines, project)
            if count
            else stored_standing(read_brakes(gate_dir, LIMITS) or {}, agent, session, project, lines)
        )
        decided = _before(limit_outcome(lines, reached), decided, task=task)
    return _before(paused, decided, task=task)


def prompt_refusal(gate_dir: str, agent: str, session: str, cwd: str, *, headless: bool = False) -> str:
    """Return the sentence that refuses a new prompt of a stopped session; empty if it may have one.

    A paused session without a person gets none either, since it would pay for a request and end at its first call.
    """
    reason = _halt_reason(gate_dir, agent, session, cwd, "ends_turn" if headless else "refuses_prompts")
    return reason and f"HiveMesh refused this prompt:{reason}"


def halt_notice(gate_dir: str, agent: str, session: str, cwd: str) -> str:
    """Return the sentence that tells a person why a session cannot work; empty if it can."""
    if notice := (pause_outcome(gate_dir, agent, session) or {}).get("notice"):
        return str(notice)
    reason = _halt_reason(gate_dir, agent, session, cwd, "ends_turn")
    return reason and f"HiveMesh has paused this session:{reason}"


def _halt_reason(gate_dir: str, agent: str, session: str, cwd: str, effect: str) -> str:
    """Return the reason of a session's pause or reached limit that has an effect, without the words for the model."""
    from node.base.projects.work_tree import TreeFinder, resolved
    from node.hooks.gate.compiled import read_compiled
    from node.hooks.gate.seen_repository_rules import Entry

    found = [pause_outcome(gate_dir, agent, session)]
    if (stored := read_brakes(gate_dir, LIMITS)) and stored["reached"] and (compiled := read_compiled(gate_dir)):
        start = (Entry(gate_dir, "sessions", f"{agent} {session}").read() or {}).get("start")
        tree = TreeFinder().nearest(resolved(start or cwd or "."))
        project = compiled["project"] or tree.project()
        names = clone_names(gate_dir, compiled, compiled.get("limits", ()), tree)
        lines = [line for line in compiled.get("limits", ()) if applies(line, agent, project, task=False, names=names)]
        found.append(limit_outcome(lines, stored_standing(stored, agent, session, project, lines)))
    reason = next((verdict["reason"] for verdict in found if verdict and verdict.get(effect)), "")
    return reason.partition(":")[2].removesuffix(f" {END_TURN}")
