"""Finds the project of an agent that calls the node, which is the only one whose texts it may read.

The project is that of the agent's session, task or process. The folder of the calling command does not count, because
the agent chooses it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from node.base.operations.call import Call
from node.base.operations.caller import CallerGuard, CallingAgent, ProcessKey, read_chain
from node.base.operations.operation import Operation
from node.base.projects.clones import read_clones
from node.base.projects.identity import differs, is_same, joined, quick_identity
from node.base.projects.work_tree import TreeFinder, resolved
from node.hooks.event import ID_CHARS_MAX
from node.hooks.protocol import CALLER_NETWORK, CALLER_SANDBOX, CALLER_SESSION, NO_SANDBOX
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts.store import Key
from node.sessions.transcripts.workspace import read_place
from node.sessions.watcher import Watcher


def project_of_sessions(sessions: Sequence[SessionBody], stated: str, *, shared: bool) -> str | None:
    """Return the project of a call from a process with these sessions; None if it may be one of several.

    Codex runs the commands of many sessions from one ``shared`` process, which may have sessions that are not known
    yet. The session that a caller states is believed only while it is in a turn, and none of another project is.
    """
    projects = {body.project for body in sessions}
    if shared or len(projects) > 1:
        busy = [body for body in sessions if body.turn_status not in ("your_turn", "limited")]
        projects = (
            {body.project for body in busy}
            if any(stated in (body.session, *(sub.id for sub in body.subagents)) for body in busy)
            else set()
        )
    return projects.pop() if len(projects) == 1 and NO_PROJECT not in projects else None


def sessions_of(watcher: Watcher, agent: CallingAgent) -> list[Key]:
    """List the sessions whose rules and limits hold for a caller; all of a Codex server, unless it names one that is in
    a turn.
    """
    own = [
        one
        for one in watcher.running()
        if one.pid == (agent.server or agent.process.pid) or (not agent.server and one.key[1] == agent.session)
    ]
    named = [one for one in own if agent.server and one.in_turn and agent.session in (one.key[1], *one.threads)]
    return [one.key for one in named or own]


@dataclass(slots=True)
class Callers:
    """Applies the caller check with this machine's sessions and tasks.

    Attributes:
        task_project: Returns the project of a task that runs here; None for another person's. Tasks set it.
        task_repository: Returns the identity of such a task's repository.
        on_presence: Called when a person calls an operation that shows their presence.
    """

    watcher: Watcher
    guard: CallerGuard
    operations: Mapping[str, Operation]
    gate_dir: str
    task_project: Callable[[str], str | None] = field(init=False)
    task_repository: Callable[[str], str] = field(init=False)
    on_presence: Callable[[], None] = lambda: None
    _first_projects: dict[Key, str] = field(default_factory=dict)

    def admit(self, call: Call) -> CallingAgent | None:
        """Check a call, and return its agent with the project; None for a person.

        Raises:
            Refused: The operation is not for agents.
        """
        # A name that is not declared has no handler; the HTTP interface uses one to learn who calls.
        operation = self.operations.get(call.operation) or Operation(call.operation, "", agents="allowed")
        agent = self.guard.admit(operation, call.args, call.caller.pid, self._processes)
        if agent is None:
            if operation.shows_presence:
                self.on_presence()
            return None
        if not agent.session and isinstance(thread := call.args.get(CALLER_SESSION), str):
            # Codex tells its MCP servers the session with each call, and not by a variable.
            agent = replace(agent, session=thread[:ID_CHARS_MAX])
        return self.in_project(self._with_mode(agent, call.args), *self._project(agent))

    def _with_mode(self, agent: CallingAgent, args: Mapping[str, object]) -> CallingAgent:
        """Add what a caller's session may do by itself.

        Only the tools of Codex state a sandbox. Its shell reaches the node only with network, or after an approval.
        """
        keys = sessions_of(self.watcher, agent)
        own = [one for one in self.watcher.running() if one.key in keys]
        if own:
            agent = replace(agent, name=own[0].key[0], start=own[0].folder if len(own) == 1 else "")
        sandbox = args.get(CALLER_SANDBOX)
        is_read_only = sandbox == "read-only" or any(one.mode == "plan" for one in own)
        is_online = sandbox == NO_SANDBOX or args.get(CALLER_NETWORK) == "enabled"
        return replace(agent, is_read_only=is_read_only, is_offline=CALLER_SESSION in args and not is_online)

    def in_project(self, agent: CallingAgent, project: str | None, repository: str) -> CallingAgent:
        """Give an agent the right to read the texts of one repository."""
        bodies = [state.body for state in self.watcher.listed() if state.body.project == project]
        known = read_clones(self.gate_dir).repositories(project or "", {body.repository for body in bodies})
        sure = None
        if any(differs(repository, one) for one in known):
            sure = frozenset(body.session for body in bodies if is_same(body.repository, repository))
        return replace(agent, project=project, repository=repository, sure_sessions=sure)

    async def run(self) -> None:
        """Remember the first project of each running session, until cancelled; an agent can rename its own in git's
        settings.
        """
        with self.watcher.changes() as changes:
            async for _ in changes:
                bodies = (
                    state.body for state in self.watcher.listed() if state.alive and state.body.project != NO_PROJECT
                )
                self._first_projects = {body.key: self._first_project(body) for body in bodies}

    def first_project(self, key: Key) -> str | None:
        """Return the project in which a running session was first seen."""
        return self._first_projects.get(key)

    def _first_project(self, body: SessionBody) -> str:
        return self._first_projects.get(body.key, body.project)

    def _processes(self) -> list[ProcessKey]:
        return [process.key for pid in self.watcher.pids() for process in read_chain(pid, depth_max=1)]

    def _project(self, agent: CallingAgent) -> tuple[str | None, str]:
        """Return a caller's project, and the identity of its repository."""
        pids = agent.process.pid, agent.server
        sessions = [
            replace(state.body, project=self._first_project(state.body))
            for state in self.watcher.listed()
            if state.alive and (found := self.watcher.process_of(*state.body.key)) and found.pid in pids
        ]
        if sessions or agent.server:
            project = project_of_sessions(sessions, agent.session, shared=bool(agent.server))
            own = [body for body in sessions if body.session == agent.session] or sessions
            return project, joined(*(body.repository for body in own if body.project == project))
        if agent.folder:
            known = self.watcher.repository_of(agent.folder)
            return read_place(agent.folder).project, known or quick_identity(
                TreeFinder().nearest(resolved(agent.folder))
            )
        project = self.task_project(agent.task) if agent.task else None
        return project, self.task_repository(agent.task) if project else ""
