"""Hands the work of a session over to another agent, with its files and its checkpoint.

In a terminal's own copy the new agent takes the place of the old one, so the copy keeps one diff. Anywhere else it gets
a new terminal, and the old session is paused: Claude Code goes on by itself at the reset, and would do the work again.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Member
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import get_agent, title_of
from node.base.features import Node
from node.base.git.repository import find_repository
from node.base.operations.call import Call
from node.base.peers.asking import ask_all
from node.base.peers.on_demand import is_reachable
from node.base.supervisor import Supervisor
from node.base.system.files import inner_place, opened_folder
from node.hooks.gate.carried import add_carried
from node.limits.checkpoints.checkpoint import Checkpoint, hand_over_prompt
from node.limits.checkpoints.feature import SAVED_CHECKPOINTS
from node.limits.checkpoints.service import Checkpoints
from node.limits.quota.question import Successor
from node.sessions.status.summary import SessionState
from node.tasks.agent.denials import (
    HANDED_OVER,
    agent_lines,
    compile_carried,
    load_inheritance,
    origin_at,
    received_lines,
)
from node.tasks.agent.denied_files import close_for_successor, closes_any_file
from node.tasks.agent.denied_hosts import closes_host
from node.tasks.apply.objects import open_scratch
from node.tasks.feature import TASKS
from node.tasks.requester.agent_config import with_agent_config
from node.tasks.requester.recipients import excluded_machines
from node.tasks.state.task import REQUESTED, Task
from node.terminals.fetch_changes import fetch_changes
from node.terminals.start.feature import START
from node.terminals.start.service import OFFER_S, Starter, apply_note
from node.terminals.terminal import Terminal, free_name


@dataclass(frozen=True, slots=True)
class HandOver:
    """Finds and starts the successors of this machine's sessions."""

    node: Node
    starter: Starter
    checkpoints: Checkpoints

    def machines(self) -> list[Member]:
        """List the owner's other machines that could take a terminal now."""
        excluded = excluded_machines(self.starter.terminals.context, None)
        members = [member for member in self.node.replica.members() if member.node not in excluded]
        return [one for one in members if one.is_in_fleet and "worker" in one.roles and is_reachable(one)]

    async def successors(self, state: SessionState) -> tuple[list[Successor], str]:
        """List the agents that could take over, this machine's first; if there are none, also the reason."""
        try:
            await self._checkpoint(state)
        except MeshError as fault:
            return [], f"No other agent can take over: {fault.message}."
        me = self.node.replica.me
        offers = [(me, await self.starter.offer_of(me))]
        if await self._can_send_files(state):
            offers += (await ask_all(self.machines(), self.starter.offer_of, wait_s=OFFER_S)).got
        terminal = self._own_copy(state)
        successors = []
        for machine, offer in offers:
            gets_copy = machine.node != me.node
            is_sandboxed = not offer.no_sandbox if gets_copy else bool(terminal and terminal.sandboxed)
            successors += [
                Successor(agent.name, machine.node, machine.name, agent.provider, gets_copy)
                for agent in offer.agents
                if agent.name in JOB_AGENTS
                and agent.name != state.body.agent
                and not agent.is_limited
                and (agent.in_sandbox or not is_sandboxed)
            ]
        return successors, "" if successors else "No other agent with quota left was found on your machines."

    async def start(self, state: SessionState, successor: Successor, *, isolated: bool) -> str:
        """Start a successor, with ``isolated`` only in an isolated copy; returns a note for the person."""
        body, terminal = state.body, self._own_copy(state)
        prompt = await self._prompt(state, successor.agent)
        goes_on = f"{title_of(successor.agent)} has started on {successor.machine}"
        if terminal is not None and not successor.gets_copy:
            if isolated and not self.starter.terminals.is_isolated(terminal):
                message = f"the copy of {terminal.name} is not isolated, so hand it over from one of your machines"
                raise Refused(message, reason="sandbox")
            await self._replace_agent(terminal, successor.agent, prompt)
            return f"{goes_on}, in the same terminal"
        machine = self.starter.terminals.member(successor.node)
        if machine is None:
            raise Refused(f"{successor.machine} has left", reason="not_a_member")
        folder, ref = (state.cwd, "") if terminal is None else await self._fetched(terminal)
        args = {"agent": successor.agent, "prompt": prompt, "cwd": folder}
        context = self.starter.terminals.context
        top, lines = await trio.to_thread.run_sync(self._denials, state, terminal, folder)
        if not (successor.gets_copy or isolated):
            # In the person's own folder no sandbox would keep its commands from what was closed to the first agent.
            isolated = await trio.to_thread.run_sync(closes_any_file, lines, Path(top))
            isolated = isolated or any(map(closes_host, compile_carried(lines)))
        async with open_scratch(context) as holder:
            # A copy takes the lines of its tree along, and an agent in the tree itself has them from its first call.
            await self._bind(top, holder, lines)
            started = await self.starter.open(machine, args, isolated=isolated, ref=ref)
            if not (successor.gets_copy or isolated):
                await self._bind(top, self.starter.terminals.folder(started.terminal) / HANDED_OVER, lines)
        notes = [goes_on]
        try:
            paused = {"session": body.session, "reason": "another agent has taken over this work"}
            await self.node.handlers["hold.on"](Call("hold.on", paused))
        except MeshError as fault:
            notes.append(f"the old session is not paused: {fault.message}")
        if successor.gets_copy or isolated:
            notes.append(apply_note(started, self.node.replica.me.name))
        if terminal is not None and ref:
            notes.append(f"before that: hivemesh apply {terminal.id[:12]}")
        return "; ".join(notes)

    def _denials(self, state: SessionState, terminal: Terminal | None, folder: str) -> tuple[str, list[str]]:
        """Return the top of the tree around a folder, and the denials of a session; blocks, and raises Refused."""
        context = self.starter.terminals.context
        origin = origin_at(context, folder)
        lines = [*agent_lines(context, state.body.agent, origin), *received_lines(context, state.body.session)]
        if terminal is not None:
            lines += load_inheritance(self.starter.terminals.folder(terminal.id))
        return origin.top, lines

    async def _bind(self, top: str, holder: Path, lines: list[str]) -> None:
        if lines:
            await trio.Path(holder).mkdir(exist_ok=True)
            gate_dir = self.starter.terminals.context.settings.gate_dir
            await trio.to_thread.run_sync(add_carried, gate_dir, top, str(holder), compile_carried(lines))

    def _own_copy(self, state: SessionState) -> Terminal | None:
        """Return the session's terminal if that works on a copy which a machine has sent."""
        copies = (terminal for terminal in self.starter.terminals.local() if terminal.alive and terminal.own_tree)
        return next((terminal for terminal in copies if terminal.session == state.body.session), None)

    def _request_of(self, terminal: Terminal) -> Task | None:
        """Return the task by which this machine has sent a terminal's copy; None if another machine has."""
        sent = self.starter.terminals.context.store.terminals(REQUESTED)
        return next((task for task in sent if task.text_id == terminal.id), None)

    async def _can_send_files(self, state: SessionState) -> bool:
        if (terminal := self._own_copy(state)) is not None:
            return self._request_of(terminal) is not None
        context = self.starter.terminals.context
        # Git must not read a sandbox's repository with the user's rights.
        if not state.cwd or Path(state.cwd).is_relative_to(context.folder):
            return False
        try:
            return await find_repository(context.own_git, Path(state.cwd)) is not None
        except MeshError:
            return False

    async def _fetched(self, terminal: Terminal) -> tuple[str, str]:
        """Fetch the changes of a copy; returns its folder in the project, and their commit if there are any."""
        task, terminals = self._request_of(terminal), self.starter.terminals
        if task is None:
            raise Refused(f"the files of {terminal.name} came from another machine", reason="no_repository")
        await fetch_changes(terminals, self.node.get(TASKS).results, task)
        task = terminals.context.store.get(task.key) or task
        return os.fsdecode(os.path.join(task.origin, task.spec.folder)), task.result.tip if task.result else ""

    async def _checkpoint(self, state: SessionState) -> Checkpoint:
        key = state.body.key
        if not self.checkpoints.is_on():
            raise Refused("checkpoints are switched off on this machine", reason="off")
        if self.checkpoints.of_agent(key[1]):
            raise Refused("an agent has started this session", reason="agent")
        if self._own_copy(state) is None and any(
            terminal.sandboxed and terminal.session == key[1] for terminal in self.starter.terminals.local()
        ):
            raise Refused("its terminal has ended", reason="ended")
        checkpoint = await self.checkpoints.save(key, "quota", hands_over=True)
        if checkpoint is None or not checkpoint.goal:
            raise Refused("no prompt of yours is known, from which it would learn the goal", reason="no_checkpoint")
        return checkpoint

    async def _prompt(self, state: SessionState, agent: str) -> str:
        checkpoint = await self._checkpoint(state)
        token = await self.checkpoints.pass_on(agent, checkpoint)
        return prompt_for(agent, hand_over_prompt(checkpoint, token, title_of(state.body.agent)), Author.OTHER)

    async def _replace_agent(self, terminal: Terminal, agent: str, prompt: str) -> None:
        host, terminals = self.starter.host, self.starter.terminals
        spec = terminals.task(terminal.id).spec.terminal
        assert spec is not None
        spec = replace(spec, agent=agent, model="", effort="", login="", options=(), prompt=prompt)
        host.jobs.check_agent(spec, sandboxed=terminal.sandboxed)
        await host.kill(terminal.id)
        await trio.to_thread.run_sync(_remove_login, terminals.folder(terminal.id) / "home", terminal.agent)
        context, sent = terminals.context, self._request_of(terminal)
        repository = await find_repository(context.own_git, Path(os.fsdecode(sent.origin))) if sent else None
        async with context.locks.hold(terminals.task(terminal.id).key):
            task = terminals.task(terminal.id)
            assert task.terminal is not None
            name = terminal.name
            if name.rstrip("0123456789").removesuffix("-") == terminal.agent:
                name = free_name(agent, [one.name for one in terminals.local()])
            # Without the project here, the agent takes its instructions from the copy.
            task = replace(
                task,
                spec=replace(task.spec, terminal=spec, agent_config=None),
                terminal=replace(task.terminal, session="", name=name),
            )
            if repository is not None:
                task, _ = await with_agent_config(context, task, repository)
            await trio.to_thread.run_sync(close_for_successor, context, task)
            await context.store.put(task)
        await host.restart(terminal.id, prompt=prompt)


def _remove_login(home: Path, agent: str) -> None:
    """Remove an agent's login from a sandbox's home, where the next agent could read it to its own provider."""
    known = get_agent(agent)
    for name in known.secret_files:
        with (
            suppress(FileNotFoundError, NotADirectoryError),
            opened_folder(home) as at,
            inner_place(at, os.fsencode(f"{known.folder}/{name}")) as (folder, last),
        ):
            os.unlink(last, dir_fd=folder)


def open_hand_over(node: Node, nursery: Supervisor) -> HandOver:
    """Create the service."""
    return HandOver(node, node.get(START), node.get(SAVED_CHECKPOINTS))
