"""Finds the session that a call comes from, among the sessions of the caller's parent processes. No I/O."""

from __future__ import annotations

from collections.abc import Sequence

from node.base.agents.registry import find_hook
from node.base.operations.caller import CallingAgent, Process
from node.sessions.status.session_list import RunningSession


def calling_session(
    agent: CallingAgent, chain: Sequence[Process], running: Sequence[RunningSession]
) -> RunningSession | None:
    """Return the session of a caller; None if that is not certain.

    A sub-agent, and an agent that a session has started, act as that session. Codex runs many sessions in one process,
    so the thread that it names with the call decides, but only among the sessions of that process that are in a turn.

    Args:
        agent: The result of the caller check.
        chain: The caller, followed by its parents.
        running: This machine's sessions.
    """
    if agent.task:  # The parents of a task are those of the node.
        chain = chain[: max((at + 1 for at, process in enumerate(chain) if process.task), default=0)]
    pids = [agent.server] if agent.server else [process.key.pid for process in reversed(chain)]
    own = next((found for pid in pids if (found := [one for one in running if one.pid == pid])), [])
    if agent.server or (len(own) > 1 and shares_process(own[0].key[0])):
        return next((one for one in own if one.in_turn and agent.session in (one.key[1], *one.threads)), None)
    return max(own, key=lambda one: one.started_ms, default=None)


def shares_process(agent: str) -> bool:
    """Tell whether one process of an agent has several sessions, so that it proves none of them."""
    hook = find_hook(agent)
    return hook is not None and hook.shares_process
