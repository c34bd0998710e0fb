"""Hands the work of a session over: to another agent with its checkpoint, or to another login with its conversation.

In a terminal's own copy the new agent takes the place of the old one, so the copy keeps one diff. Anywhere else it gets
a new terminal, and the old session is paused: Claude Code goes on by itself at the reset, and would do the work again.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Member
from mesh.base.printable import one_line
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.credentials import KEYCHAIN, NOBODY
from node.base.agents.move_files import FILES_MAX, MAIN
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import get_agent, title_of
from node.base.features import Node
from node.base.git.repository import find_repository
from node.base.messages.start import TerminalStarted
from node.base.messages.terminals import TerminalSpec
from node.base.operations.call import Call
from node.base.peers.asking import ask_all
from node.base.peers.on_demand import is_reachable
from node.base.supervisor import Supervisor
from node.base.system.files import inner_place, opened_folder
from node.base.system.process_table import process_table
from node.hooks.gate.carried import add_carried, store_carried
from node.limits.checkpoints.checkpoint import Checkpoint, hand_over_prompt
from node.limits.checkpoints.feature import SAVED_CHECKPOINTS
from node.limits.checkpoints.service import Checkpoints
from node.limits.quota.copy_conversation import conversations_in, copy_conversation, copy_in_sandbox
from node.limits.quota.question import OtherLogin, Successor
from node.limits.quota.tracker import QuotaTracker
from node.sessions.feature import WATCHER
from node.sessions.status.summary import SessionState
from node.sessions.transcripts.store import main_path, subagents_of
from node.tasks.agent.denials import (
    HANDED_OVER,
    agent_lines,
    compile_carried,
    load_inheritance,
    login_lines,
    origin_at,
    received_lines,
)
from node.tasks.agent.denied_files import close_for_successor, closes_any_file
from node.tasks.agent.denied_hosts import closes_host
from node.tasks.agent.logins import login_folder, login_folders, logins_of, with_login
from node.tasks.agent.setup import login_here
from node.tasks.apply.objects import open_scratch
from node.tasks.feature import TASKS
from node.tasks.requester.files.agent_config import with_agent_config
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.state.task import REQUESTED, Task
from node.terminals.fetch_changes import fetch_changes
from node.terminals.host.transcripts import folder_of_transcript
from node.terminals.move.context import on_disk
from node.terminals.start.feature import START
from node.terminals.start.offer import provider_of
from node.terminals.start.service import OFFER_S, Starter, apply_note
from node.terminals.terminal import Terminal, free_name

GO_ON = "The quota was used up, so this conversation continues under another login. Go on with the interrupted work."


@dataclass(frozen=True, slots=True)
class HandOver:
    """Finds and starts the successors of this machine's sessions."""

    node: Node
    starter: Starter
    checkpoints: Checkpoints
    tracker: QuotaTracker

    def machines(self) -> list[Member]:
        """List the owner's other machines that could take a terminal now."""
        excluded = excluded_machines(self.starter.terminals.context, None)
        members = [member for member in self.node.replica.members() if member.node not in excluded]
        return [one for one in members if one.is_in_fleet and "worker" in one.roles and is_reachable(one)]

    async def successors(self, state: SessionState) -> tuple[list[Successor], str]:
        """List the logins and agents that could take over, this machine's first; also why no agent can."""
        successors: list[Successor] = []
        try:
            self._check_session(state)
            successors = await self._other_logins(state)
            await self._checkpoint(state)
        except MeshError as fault:
            without_summary = [one for one in successors if one.login and one.login.gets_conversation]
            return without_summary, f"No other agent can take over: {fault.message}."
        me = self.node.replica.me
        offers = [(me, await self.starter.offer_of(me))]
        if await self._can_send_files(state):
            offers += (await ask_all(self.machines(), self.starter.offer_of, wait_s=OFFER_S)).got
        terminal = self._own_copy(state)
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

    async def _other_logins(self, state: SessionState) -> list[Successor]:
        """List this machine's other logins of a session's agent that have quota left, one for each account."""
        agent, context, terminal = state.body.agent, self.starter.terminals.context, self._own_copy(state)
        if len(logins_of(context, agent)) < 2:
            return []
        tracker, me = self.tracker, self.node.replica.me
        is_sandboxed = bool(terminal and terminal.sandboxed)

        def account_of(folder: Path) -> bytes:
            if is_sandboxed:
                return tracker.logins.of_tasks(agent, folder)
            return tracker.logins.of_session(agent, str(folder))

        if terminal is not None:
            seen = {account_of(login_folder(context, agent, self._spec_of(terminal).login))}
        else:
            transcript = self.node.get(WATCHER).database.read(main_path, *state.body.key)
            seen = {tracker.logins.of_session(agent, transcript or "")}
        successors = []
        for name, folder in logins_of(context, agent):
            account = account_of(folder)
            if account in seen or 100 in tracker.of_login(account).values():
                continue
            email = tracker.logins.email_of(agent, folder)
            with suppress(Refused):
                successors.append(await trio.to_thread.run_sync(self._describe_login, state, name, email, me))
                seen.add(account)
        return successors

    def _describe_login(self, state: SessionState, name: str, email: str, me: Member) -> Successor:
        """Describe a login as a successor; blocks, and raises Refused if it cannot take over."""
        agent, context, terminal = state.body.agent, self.starter.terminals.context, self._own_copy(state)
        option = self._login_option(agent, name)
        why_not = login_here(context, agent, option).why_not
        if why_not == NOBODY or (why_not == KEYCHAIN and not email):
            raise Refused(why_not, reason="no_login")
        is_sandboxed = bool(terminal and terminal.sandboxed)
        needs_copy = not is_sandboxed and self._needs_isolation(*self._denials(state, None, state.cwd), state, name)
        if needs_copy and terminal is not None:
            raise Refused("nothing would enforce the denials of the first login", reason="sandbox")
        self.starter.host.jobs.check_agent(TerminalSpec(agent, login=option), sandboxed=is_sandboxed or needs_copy)
        account = one_line(email or f"the account in {login_folder(context, agent, name)}", 100)
        provider = provider_of(with_login(context, agent, option), agent)
        return Successor(agent, me.node, me.name, provider, False, OtherLogin(name, account, not needs_copy))

    def _login_option(self, agent: str, name: str) -> str:
        """Return the value of ``--login`` for a name; none for the usual login, which keeps the node's variables."""
        context = self.starter.terminals.context
        return "" if not name or login_folder(context, agent, name) == login_folder(context, agent, "") else name

    async def start(self, state: SessionState, successor: Successor, *, isolated: bool) -> str:
        """Start a successor, with ``isolated`` only in an isolated copy; returns a note for the person."""
        body, terminal = state.body, self._own_copy(state)
        self._check_session(state)
        name = successor.login.name if successor.login else ""
        login = self._login_option(successor.agent, name)
        goes_on = f"{title_of(successor.agent)} has started on {successor.machine}"
        if successor.login:
            goes_on = f"{title_of(successor.agent)} continues as {successor.login.account}"
        if terminal is not None and not successor.gets_copy:
            if isolated and not self.starter.terminals.is_isolated(terminal):
                message = f"the copy of {terminal.name} is not isolated, so hand it over from one of your machines"
                raise Refused(message, reason="sandbox")
            if successor.login:
                await self._replace_login(state, terminal, login)
            else:
                await self._replace_agent(terminal, successor.agent, await self._prompt(state, successor.agent))
            return f"{goes_on}, in the same terminal"
        machine = self.starter.terminals.member(successor.node)
        if machine is None:
            raise Refused(f"{successor.machine} has left", reason="not_a_member")
        folder, ref = (state.cwd, "") if terminal is None else await self._fetched(terminal)
        context = self.starter.terminals.context
        top, lines = await trio.to_thread.run_sync(self._denials, state, terminal, folder)
        if not (successor.gets_copy or isolated):
            isolated = await trio.to_thread.run_sync(self._needs_isolation, top, lines, state, name)
        async with open_scratch(context) as holder:
            # A copy takes the lines of its tree along, and an agent in the tree itself has them from its first call.
            await self._bind(top, holder, lines)
            if successor.login and not isolated:
                started = await self._open_login(state, login)
            else:
                prompt = await self._prompt(state, successor.agent)
                args = {"agent": successor.agent, "login": login, "prompt": prompt, "cwd": folder}
                started = await self.starter.open(machine, args, isolated=isolated, ref=ref)
            if not (successor.gets_copy or isolated):
                await self._bind(top, self.starter.terminals.folder(started.terminal) / HANDED_OVER, lines)
        notes = [goes_on]
        if successor.login and isolated:
            notes.append("an isolated copy gets only a summary of the conversation")
        try:
            paused = {"session": body.session, "reason": "another session has taken over this work"}
            await self.node.handlers["hold.on"](Call("hold.on", paused))
        except MeshError as fault:
            notes.append(f"the old session is not paused: {fault.message}")
        if successor.gets_copy or isolated:
            notes.append(apply_note(started, self.node.replica.me.name))
        if terminal is not None and ref:
            notes.append(f"before that: hivemesh apply {terminal.id[:12]}")
        return "; ".join(notes)

    def _needs_isolation(self, top: str, lines: list[str], state: SessionState, login: str) -> bool:
        """Tell whether commands in the person's own folder could reach what was closed to the first agent; blocks."""
        if login:  # The agent's own sandbox enforces the lines that this login has too.
            context, agent = self.starter.terminals.context, state.body.agent
            own = login_lines(agent, origin_at(context, state.cwd), login_folder(context, agent, login))
            lines = [line for line in lines if line not in own]
        return closes_any_file(lines, Path(top)) or any(map(closes_host, compile_carried(lines)))

    async def _open_login(self, state: SessionState, login: str) -> TerminalStarted:
        """Resume a copy of a session's conversation in a new terminal, under another login."""
        host, body = self.starter.host, state.body
        running = (one for one in self.starter.terminals.local() if one.alive and one.session == body.session)
        old = next((spec for spec in map(self._spec_of, running) if spec.agent == body.agent), TerminalSpec(body.agent))
        # Options can deny tools, and a session from another machine must stay in the default mode.
        options = (*host.resume_options(*body.key), *old.options, *await self._same_rights(state))
        spec = TerminalSpec(body.agent, "", GO_ON, old.model, old.effort, login=login, options=options)
        host.check_can_open(spec)
        session, cwd = await self._copy_conversation(state, login)
        terminal = await host.open_here(replace(spec, resume=session, path=bytes(cwd)))
        return TerminalStarted(terminal.id, terminal.name)

    async def _same_rights(self, state: SessionState) -> tuple[str, ...]:
        """Return the options that keep a session's mode, since the other login's settings may choose a wider one."""
        agent, session = state.body.key
        source = conversations_in(agent, login_folders(self.starter.terminals.context, agent))

        def read() -> tuple[str, ...]:
            words = process_table().command(state.pid)[0] if state.alive and state.pid else []
            return source.same_rights(source.files(session, ())[MAIN], words)

        with on_disk():
            return await trio.to_thread.run_sync(read)

    async def _copy_conversation(self, state: SessionState, login: str) -> tuple[str, Path]:
        """Copy a conversation with its denials for a login; returns the copy's id and its working folder."""
        context, (agent, session) = self.starter.terminals.context, state.body.key
        source = conversations_in(agent, login_folders(context, agent))
        target = conversations_in(agent, [login_folder(context, agent, login)])
        helpers = [one.path for one in self.node.get(WATCHER).database.read(subagents_of, agent, session, FILES_MAX)]

        def copy(scratch: Path) -> tuple[str, Path]:
            top, lines = self._denials(state, None, state.cwd)
            cwd, transcript = Path(state.cwd).resolve(), source.find(session)
            first = folder_of_transcript(transcript) if transcript else None
            # The settings are those of its first folder, unless it has changed to another work tree since.
            if first and origin_at(context, str(first)).top == top:
                cwd = first.resolve()
            new = copy_conversation(source, target, session, helpers, cwd, scratch)
            if lines:  # They stay with the conversation, also when it is resumed without this terminal.
                store_carried(context.settings.gate_dir, new, str(cwd), compile_carried(lines))
            return new, cwd

        async with open_scratch(context) as scratch:
            with on_disk():
                return await trio.to_thread.run_sync(copy, scratch)

    async def _replace_login(self, state: SessionState, terminal: Terminal, login: str) -> None:
        """Start a copy's agent again under another login, with a copy of its conversation."""
        host, terminals = self.starter.host, self.starter.terminals
        context, home = terminals.context, terminals.folder(terminal.id) / "home"
        spec = replace(self._spec_of(terminal), login=login)
        host.jobs.check_agent(spec, sandboxed=terminal.sandboxed)
        # The copy comes first, so that the session still runs if it fails.
        if terminal.sandboxed:
            async with open_scratch(context) as scratch:
                with on_disk():
                    session = await trio.to_thread.run_sync(
                        copy_in_sandbox, spec.agent, home, terminal.session, scratch
                    )
        else:
            spec = replace(spec, options=(*spec.options, *await self._same_rights(state)))
            session, _ = await self._copy_conversation(state, login)
        await host.kill(terminal.id)
        await trio.to_thread.run_sync(_remove_login, home, spec.agent)
        async with context.locks.hold(terminals.task(terminal.id).key):
            task = terminals.task(terminal.id)
            assert task.terminal is not None
            task = replace(
                task, spec=replace(task.spec, terminal=spec), terminal=replace(task.terminal, session=session)
            )
            await context.store.put(task)
        await host.restart(terminal.id, prompt=GO_ON)

    def _spec_of(self, terminal: Terminal) -> TerminalSpec:
        spec = self.starter.terminals.task(terminal.id).spec.terminal
        assert spec is not None
        return spec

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

    def _check_session(self, state: SessionState) -> None:
        """Refuse a session that nobody may take over."""
        key = state.body.key
        if self.checkpoints.of_agent(key[1]):
            raise Refused("an agent has started this session", reason="agent")
        if self._own_copy(state) is None and any(
            terminal.sandboxed and terminal.session == key[1] for terminal in self.starter.terminals.local()
        ):
            raise Refused("its terminal has ended", reason="ended")

    async def _checkpoint(self, state: SessionState) -> Checkpoint:
        if not self.checkpoints.is_on():
            raise Refused("checkpoints are switched off on this machine", reason="off")
        checkpoint = await self.checkpoints.save(state.body.key, "quota", hands_over=True)
        if checkpoint is None or not checkpoint.goal:
            raise Refused("no prompt of yours is known, from which it would learn the goal", reason="no_checkpoint")
        return checkpoint

    async def _prompt(self, state: SessionState, agent: str) -> str:
        checkpoint = await self._checkpoint(state)
        token = await self.checkpoints.pass_on(agent, checkpoint)
        return prompt_for(agent, hand_over_prompt(checkpoint, token, title_of(state.body.agent)), Author.OTHER)

    async def _replace_agent(self, terminal: Terminal, agent: str, prompt: str) -> None:
        host, terminals = self.starter.host, self.starter.terminals
        spec = replace(self._spec_of(terminal), agent=agent, model="", effort="", login="", options=(), prompt=prompt)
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


def open_hand_over(node: Node, nursery: Supervisor) -> Callable[[QuotaTracker], HandOver]:
    """Return the service's constructor, which lacks only the tracker."""
    return partial(HandOver, node, node.get(START), node.get(SAVED_CHECKPOINTS))
