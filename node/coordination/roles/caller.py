"""Proves who calls an operation."""

from __future__ import annotations

from dataclasses import replace

import trio

from mesh.base.errors import Refused
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.caller import read_chain
from node.coordination.roles.bindings import Key
from node.coordination.roles.proof import calling_session, shares_process
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import Roles
from node.sessions.feature import CALLERS, WATCHER
from node.sessions.processes.openers import LOGGED_MS
from node.sessions.watcher import Watcher
from node.tasks.feature import TASKS

LOOK_S = 0.25


async def prove(call: Call, node: Node, roles: Roles) -> Party:
    """Return the person, session or task that a call comes from, and give the call that session's project.

    Raises:
        Refused: An agent calls whose session is not known.
    """
    agent, name = call.agent, node.replica.me.name
    if agent is None:
        return Party("person", roles.node, name)
    for state in node.get(TASKS).agent_sessions() if agent.task else ():
        if state.body.task == agent.task:
            return Party(
                "task",
                roles.node,
                name,
                state.body.agent,
                state.body.session,
                agent.task,
                project=node.get(CALLERS).task_project(agent.task) or "",
            )
    chain = read_chain(call.caller.pid)
    session = calling_session(agent, chain, node.get(WATCHER).running())
    if session is None or not session.started_ms:  # Without hooks only the files show a new session.
        await node.get(WATCHER).scan_once()
        session = calling_session(agent, chain, node.get(WATCHER).running())
    if session is None and agent.task:
        return Party("task", roles.node, name, task=agent.task, project=agent.project or "")
    if session is None:
        raise Refused(
            "the session that calls is not known to this node",
            reason="caller_unknown",
            hint="check the agent's hooks: hivemesh doctor",
        )
    if (
        shares_process(session.key[0])
        and session.terminal_pid is None
        and any(shares_process(one.agent) and one.process and one.key != session.key for one in roles.bindings())
    ):
        await _wait_placed(node.get(WATCHER), session.key)
    party = roles.party(*session.key)
    call.agent = replace(agent, project=party.project or None)
    return replace(party, task=agent.task or party.task)


async def _wait_placed(watcher: Watcher, key: Key) -> None:
    """Wait until the terminal of a session is known, whose role it gets after ``/clear``."""
    await watcher.scan_once()
    with trio.move_on_after(LOGGED_MS / 1000):
        while watcher.is_unplaced(*key):
            await trio.sleep(LOOK_S)
            await watcher.scan_once()
