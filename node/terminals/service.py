"""Directory of terminals: lists them from memory, finds the one that a user names, and checks rights on
this machine's.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.errors import AMBIGUOUS, Refused, Usage
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from node.base.messages.terminals import SHELL
from node.base.operations.caller import RUN_IT_YOURSELF, CallingAgent
from node.base.wakeup import Wakeup
from node.tasks.requester.agent_limits import caller_id
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED, WORKED, Task, TerminalState
from node.tasks.state.terminal_spec import is_session_id
from node.terminals.rights import Access, machine_refusal, refusal
from node.terminals.terminal import NoSuchTerminal, Terminal, matching, terminal_of


class Terminals:
    """The terminals of this machine and of the owner's other machines.

    Args:
        context: Shared dependencies of the task code.
        access: Returns this machine's present settings.
        find_machine: Returns the machine that a user names; raises Usage.
        present_key: Returns the id that a machine has after all rotations of its key.

    Attributes:
        remote: Lists the terminals of the owner's other machines; set by the part that receives them.
        fleet_access: Returns the settings of the owner's machines as they concern this one; set by the same part.
        viewers: Counts the viewers of a terminal of this machine; set by the part that admits them.
        dialog: Returns the question of the dialog in such a terminal; set by the part that reads them.
    """

    def __init__(
        self,
        context: TaskContext,
        access: Callable[[], Access],
        find_machine: Callable[[str], Member],
        present_key: Callable[[NodeId], NodeId],
    ) -> None:
        self.context = context
        self.access = access
        self.find_machine = find_machine
        self.present_key = present_key
        self.remote: Callable[[], Sequence[Terminal]] = tuple
        self.fleet_access: Callable[[], dict[NodeId, Access]] = dict
        self.viewers: Callable[[str], int] = lambda id_: 0
        self.dialog: Callable[[str], str] = lambda id_: ""
        self._tasks = {task.text_id: task for task in context.store.terminals(WORKED)}
        self._with_session: set[str] = set()
        self._awake: dict[str, ExitStack] = {}
        self._changed = Wakeup()
        context.store.on_terminal = self._stored

    def _stored(self, task: Task) -> None:
        if task.key.side == WORKED:
            self._tasks[task.text_id] = task
            if task.final:
                self._with_session.discard(task.text_id)
                self._keep_awake(task.text_id, awake=False)
        self.wake()

    def changed(self) -> trio.Event:
        """Return the event that the next change of a terminal here, or of the settings, sets. Read after this call,
        then wait.
        """
        return self._changed.next()

    def wake(self) -> None:
        """Wake all who wait for a change."""
        self._changed.set()

    def _terminal(self, task: Task) -> Terminal:
        me = self.context.me
        opener = me if task.key.requester == task.worker else self.present_key(task.key.requester)
        return terminal_of(
            task,
            me,
            opener,
            has_session=task.text_id in self._with_session,
            attached=0 if task.final else self.viewers(task.text_id),
            dialog="" if task.final else self.dialog(task.text_id),
        )

    def local(self) -> list[Terminal]:
        """List this machine's terminals, ended ones too, oldest first."""
        return [self._terminal(task) for task in self._tasks.values()]

    def all(self) -> list[Terminal]:
        """List the terminals of all the owner's machines."""
        return [*self.local(), *self.remote(), *self._on_mere_workers()]

    def _on_mere_workers(self) -> Iterator[Terminal]:
        """Yield those that this machine opened where no key can publish them. They count as running until removed."""
        for task in self.context.store.terminals(REQUESTED):
            worker = self.member(self.present_key(task.worker))
            if worker is not None and worker.is_in and "member" not in worker.roles:
                running = replace(task, state="running", exit_code=None)
                terminal = terminal_of(running, worker.node, self.context.me, has_session=False)
                name = terminal.name or terminal.id[:8]
                yield replace(terminal, name=name, project=task.spec.project, sandboxed=task.caps.sandbox)

    def get(self, id_: str) -> Terminal | None:
        """Return the terminal of this machine with a whole id."""
        task = self._tasks.get(id_)
        return None if task is None else self._terminal(task)

    def running(self, session: str) -> Terminal | None:
        """Return the terminal of this machine in which a session runs."""
        return next((one for one in self.local() if one.alive and one.has_session and one.session == session), None)

    def is_here(self, terminal: Terminal) -> bool:
        """Return whether a terminal is one of this machine."""
        return terminal.node == self.context.me

    def is_before_session(self, terminal: Terminal) -> bool:
        """Return whether the agent that a terminal of this machine has started has not begun its session yet."""
        return terminal.agent != SHELL and terminal.id not in self._with_session

    def is_isolated(self, terminal: Terminal) -> bool:
        """Return whether a terminal of this machine works on a sandboxed copy that got no ignored or carried file."""
        return terminal.sandboxed and self.task(terminal.id).spec.access.isolated

    def task(self, id_: str) -> Task:
        """Return the task of a terminal of this machine.

        Raises:
            NoSuchTerminal: There is none.
        """
        if id_ not in self._tasks:
            raise NoSuchTerminal(
                f"{self.context.directory.me.name} no longer has that terminal", hint="see hivemesh fleet --all"
            )
        return self._tasks[id_]

    def folder(self, id_: str) -> Path:
        """Return the task folder of a terminal of this machine; ``tree`` and ``home`` in it are those of
        its sandbox.
        """
        return self.context.folder_of(self.task(id_).key)

    def machine_name(self, node: NodeId) -> str:
        """Return the display name of a machine."""
        member = self.member(node)
        return member.name if member else base32(node)[:8]

    def member(self, node: NodeId) -> Member | None:
        """Look up a machine, this one too."""
        return self.context.directory.me if node == self.context.me else self.context.directory.member(node)

    def find(self, text: str, agent: CallingAgent | None = None) -> Terminal:
        """Find a terminal by its id, its session's id, the start of either, or its name; each may follow ``MACHINE:``.

        Raises:
            NoSuchTerminal: None matches.
            Usage: Several match, or the machine is unknown.
            Refused: The calling agent did not open it.
        """
        machine, _, name = text.rpartition(":")
        node = self.find_machine(machine).node if machine else None
        found = matching(name, [one for one in self.all() if node in (None, one.node)], self.context.me)
        if not found:
            raise NoSuchTerminal(f"there is no terminal {text[:80]!r}", hint="see hivemesh fleet --all")
        if len(found) > 1:
            names = ", ".join(f"{self.machine_name(one.node)}:{one.name}" for one in found[:6])
            raise Usage(f"{text[:80]!r} matches {len(found)} terminals", reason=AMBIGUOUS, hint=f"use one of: {names}")
        if agent is not None and not self.opened_by(found[0], agent):
            raise Refused(
                "an agent can use only the terminals that it opened", reason="agent_caller", hint=RUN_IT_YOURSELF
            )
        return found[0]

    def opened_by(self, terminal: Terminal, agent: CallingAgent) -> bool:
        """Return whether an agent of this machine opened a terminal."""
        caller = caller_id(self.context, agent)
        return any(task.agent_caller == caller for task in self.context.store.find(terminal.id))

    def refusal(self, act: str, terminal: Terminal, peer: NodeId) -> Refused | None:
        """Check the right of a machine on a terminal of this one; see :func:`node.terminals.rights.refusal`."""
        task = self._tasks.get(terminal.id)
        if ("terminals", peer) in self.access().must_ask and not (task and task.request):
            terminal = replace(terminal, opener=self.context.me)  # It opened this one unasked, before the no.
        return refusal(act, terminal, self.context.directory.me, self.member(peer), self.access())

    def check_machine(self, peer: NodeId) -> None:
        """Refuse a machine that may do nothing with the terminals here."""
        if refused := machine_refusal(self.context.directory.me, self.member(peer), self.access()):
            raise refused

    def check_opens_unasked(self, peer: NodeId, act: str = "starts an agent") -> None:
        """Refuse a machine for whose terminals a person here must be asked."""
        self.check_machine(peer)
        me = self.context.directory.me
        if peer != me.node and self.access().rights.for_machine(peer).terminals != "mine":
            raise Refused(
                f"{me.name} asks before it {act} for another machine",
                reason="policy",
                hint="to change that, type there: hivemesh machine trust --terminals mine",
            )

    def check(self, act: str, id_: str, peer: NodeId) -> Terminal:
        """Return a terminal of this machine if a machine has a right on it.

        Raises:
            Refused: It lacks the right.
            NoSuchTerminal: There is none.
        """
        self.check_machine(peer)
        terminal = self._terminal(self.task(id_))
        if refused := self.refusal(act, terminal, peer):
            raise refused
        return terminal

    async def set_session(self, id_: str, session: str, *, running: bool, working: bool) -> None:
        """Record the agent session in a terminal of this machine; a terminal that was removed is ignored.

        Args:
            id_: Id of the terminal.
            session: Id of the session, which a restart resumes; empty keeps the last one.
            running: The agent runs now.
            working: It is in a turn, so the machine must stay awake.

        Raises:
            StorageFull, OurFault: The session's id could not be stored.
        """
        task = self._tasks.get(id_)
        if task is None or task.terminal is None:
            return
        self._keep_awake(id_, awake=working and not task.final)
        if (running and not task.final) != (id_ in self._with_session):
            self._with_session ^= {id_}
            self.wake()
        if session != task.terminal.session and is_session_id(session):
            await self.update(id_, lambda state: replace(state, session=session))

    def _keep_awake(self, id_: str, *, awake: bool) -> None:
        if awake and id_ not in self._awake:
            self._awake[id_] = ExitStack()
            self._awake[id_].enter_context(self.context.sleep_inhibitor.held())
        elif not awake and id_ in self._awake:
            self._awake.pop(id_).close()

    async def update(self, id_: str, change: Callable[[TerminalState], TerminalState]) -> None:
        """Store a change of a terminal of this machine, unless it is removed meanwhile."""
        async with self.context.locks.hold(self.task(id_).key):
            if (task := self._tasks.get(id_)) is not None and task.terminal is not None:
                with trio.CancelScope(shield=True):
                    await self.context.store.put(replace(task, terminal=change(task.terminal)))

    async def forget(self, id_: str) -> None:
        """Take an ended terminal off the list; its task stays on record like that of any ended run."""
        async with self.context.locks.hold(self.task(id_).key):
            await self.context.store.put(replace(self.task(id_), terminal=None))
            del self._tasks[id_]
        self.wake()
