"""Proves who calls an operation."""

from __future__ import annotations

from collections.abc import Mapping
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
from node.sessions.processes.process_scan import LOGGED_MS
from node.sessions.transcripts.workspace import read_identified_place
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


def folder_of(node: Node, party: Party, args: Mapping[str, object]) -> str:
    """Return the folder in which a caller works: a session's own, whatever it states; for a person that of ``--from``,
    else the current one.
    """
    if party.kind == "person" and not args.get("from_session"):
        return cwd if isinstance(cwd := args.get("cwd"), str) else ""
    session = str(args["from_session"]) if party.kind == "person" else party.session
    found = [state.cwd for state in node.get(WATCHER).listed() if session and state.body.session.startswith(session)]
    return (
        found[0]
        if len(found) == 1
        else folder_of(node, party, {"cwd": args.get("cwd")})
        if party.kind == "person"
        else ""
    )


async def place_sender(node: Node, party: Party, args: Mapping[str, object]) -> Party:
    """Give a person the repository in which they write, if any, since a bare role means that one."""
    if party.kind != "person":
        return party
    place = await trio.to_thread.run_sync(read_identified_place, folder_of(node, party, args))
    return replace(party, project=place.project or "", repository=place.repository) if place.top else party


async def _wait_placed(watcher: Watcher, key: Key) -> None:
    """Wait until the terminal of a session is known, whose role it gets after ``/clear``."""
    await watcher.scan_once()
    with trio.move_on_after(LOGGED_MS / 1000):
        while watcher.is_unplaced(*key):
            await trio.sleep(LOOK_S)
            await watcher.scan_once()
