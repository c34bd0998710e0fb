"""Handlers of ``fleet hold``, ``fleet release`` and ``fleet holds``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.crypto import digest
from mesh.base.errors import AMBIGUOUS, NOT_FOUND, Damaged, MeshError, Refused, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import NodeId, base32, typed_project, unbase32
from mesh.base.ports import Member
from node.base import replies
from node.base.agents.registry import names_with
from node.base.messages.hold import (
    COMMAND_BYTES_MAX,
    FLEET,
    MACHINE,
    PID_MAX,
    PROJECT,
    REASON_BYTES_MAX,
    SESSION,
    TARGET_BYTES_MAX,
    EndCommands,
    Hold,
    HoldEnd,
)
from node.base.operations.call import Call
from node.base.peers.rights import BRAKE, roles_for
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.limits.hold.end_commands import CommandEnder
from node.limits.hold.merge import Published, agrees, covering, is_only_of, is_wide, shared
from node.limits.hold.records import plain
from node.limits.hold.remote import count_waiting, end_commands
from node.limits.hold.service import SOURCE, Holds, hold_json
from node.limits.hold.stop import BackgroundCommand, BackgroundCommands
from node.tasks.service import Tasks
from node.tasks.state.holds import StoredHolds
from node.terminals.terminal import PREFIX_CHARS_MIN

CONFIRM_S = 3.0
"""Longest wait for the confirmations of live machines; the others are listed as unheard."""
STAND_STILL_S = 5.0
"""Longest wait for the end of a stopped turn, before a message resumes its session."""
LOOK_S = 0.25


@dataclass(frozen=True, slots=True)
class HoldHandlers:
    """Handlers of holds.

    Attributes:
        sessions: Lists the sessions of all machines.
    """

    holds: Holds
    tasks: Tasks
    sessions: Callable[[], list[replies.Session]]
    proposals: NodeQuestions
    ender: CommandEnder

    async def on(self, call: Call) -> object:
        """Set a hold, with ``sessions`` also one of each session; returns the status once the live machines have
        confirmed it. With ``commands``, the result names the commands of these sessions; ``now`` also ends them.
        ``stop`` marks a person's Stop of one session.
        """
        scope, target = self._scope(call)
        if scope != MACHINE and self.holds.context.directory.me.roles.isdisjoint(roles_for(BRAKE)):
            raise Refused(
                "only a machine with the role member or viewer holds other machines",
                reason="role",
                hint="to hold this one: hivemesh fleet hold --here",
            )
        reason = plain(redact(call.optional_text("reason", bytes_max=REASON_BYTES_MAX) or ""), REASON_BYTES_MAX)
        if scope == SESSION and call.agent is not None:
            await self._check_started(call, target)
        by_agent = call.agent is not None
        is_stop = call.flag("stop") and scope == SESSION and not by_agent
        await self.holds.add(scope or FLEET, target, reason, by_agent=by_agent, phone=_phone(call), is_stop=is_stop)
        if call.flag("sessions"):
            with suppress(Refused):  # There is no room for more; the result shows which sessions are paused.
                for session in self._pausable_sessions():
                    await self.holds.add(SESSION, session, reason, by_agent=False, phone=_phone(call))
        commands: dict[str, object] = {}
        # An agent may not read the commands of every session that it may pause.
        wants_commands = call.flag("now") or (call.flag("commands") and call.agent is None)
        # At the same time, so that a machine that is slow to confirm does not keep a command on another one running.
        async with trio.open_nursery() as nursery:
            if wants_commands:
                for row in self._held_sessions(None if call.flag("sessions") else target):
                    order = EndCommands(_target_of(row), only_list=not call.flag("now"))
                    nursery.start_soon(self._end_commands, row, order, commands)
            if scope != MACHINE:
                await self._wait_confirmed()
        status = await self._status(call, scope, target)
        if wants_commands:
            status["commands"] = commands
        return status

    def _held_sessions(self, only: str | None) -> list[replies.Session]:
        """List the running sessions that are on hold, or only the one that is ``AGENT:SESSION``."""
        held = {hold.target for hold in self.holds.context.store.holds().in_force if hold.scope == SESSION}
        if only is not None:
            held &= {only}
        return [row for row in self.sessions() if _target_of(row) in held and row["status"] != "ended"]

    async def _end_commands(self, row: replies.Session, order: EndCommands, reports: dict[str, object]) -> None:
        machine = self.holds.context.directory.member(NodeId(unbase32(row["node"])))
        if machine is None:
            return
        report = await end_commands(self.holds, self.ender, machine, order)
        reports[str(row["session"])] = {
            "ended": [plain(command, COMMAND_BYTES_MAX) for command in report.ended],
            "running": [plain(command, COMMAND_BYTES_MAX) for command in report.running],
            "background": [plain(command, COMMAND_BYTES_MAX) for command in report.background],
            "kill": [-process.pid if process.is_group else process.pid for process in report.processes],
            "refused": plain(report.refused, 512) or None,
            # A session can end with its command, and is then listed no more.
            "row": {key: row.get(key) for key in ("session", "name", "terminal", "terminal_name")},
        }

    async def background(self, call: Call) -> BackgroundCommands:
        """List the commands in a session's background, after ending the one with ``pid``. It pauses nothing."""
        session = call.text("session", bytes_max=256)
        pid = call.optional_integer("pid", low=2, high=PID_MAX)
        row = next((row for row in self.sessions() if row["session"] == session and not row["task"]), None)
        machine = self.holds.context.directory.member(NodeId(unbase32(row["node"]))) if row else None
        if row is None or machine is None:
            raise Usage("no session of yours has this id", reason=NOT_FOUND, hint="see hivemesh fleet")
        order = EndCommands(self._find_session(session), only_list=True, background=pid)
        report = await end_commands(self.holds, self.ender, machine, order)
        if report.refused:
            raise Refused(plain(report.refused, 512))
        commands = []
        for command, process in zip(report.background, report.processes, strict=False):
            if process.pid == pid:
                hint = f"type there: kill -TERM {-pid if process.is_group else pid}"
                raise Refused(f"{machine.label} did not end it", hint=hint)
            commands.append(BackgroundCommand(command=plain(command, COMMAND_BYTES_MAX), pid=process.pid))
        ended = [plain(command, COMMAND_BYTES_MAX) for command in report.ended]
        return BackgroundCommands(ended=ended, commands=commands)

    async def off(self, call: Call) -> object:
        """End the holds that the options name: without any, those of the fleet and of this machine, and if there are
        none, unless ``wide``, all. ``sessions`` adds those of all sessions. With ``phone``, only those end that it
        alone has set.
        """
        scope, target = self._scope(call)
        in_force = self.holds.context.store.holds().in_force
        named = [one for one in in_force if ((one.scope, one.target) == (scope, target) if scope else is_wide(one))]
        if call.flag("sessions"):
            named += [one for one in in_force if one.scope == SESSION]
        elif not (named or scope or call.flag("wide")):
            named = list(in_force)
        resume = target if scope == SESSION else ""
        if phone := _phone(call):
            own = [one for one in named if is_only_of(phone, one)]
            if not own or (resume and own != named):
                raise Refused("this phone can end only a pause that it alone has set", reason="rights")
            named = own
            resume = ""  # The pauses of rules and mail stay.
        is_member = "member" in self.holds.context.directory.me.roles
        if shared(named) and not is_member:
            raise Refused(
                "only a machine with the role member ends a hold of the fleet",
                reason="role",
                hint="run it on another machine of yours",
            )
        self.holds.check_writable()
        ends = [HoldEnd(one.id, one.round) for one in named]
        waiting = await count_waiting(self.holds, ends, resume)
        if ends:
            await self.holds.end(ends)
            await self._wait_confirmed()
        if waiting.refused:
            raise Refused("the hold has ended, but " * bool(ends) + waiting.refused, reason="not_named")
        resumed = (await self.holds.resume(resume, self.holds.context.directory.me))[0] or waiting.resumed
        found = await self._status(call, scope, target, waiting.tasks - waiting.freed)
        return found | {"ended": [hold_json(one) for one in named], "starting": waiting.freed, "resumed": resumed}

    async def end_stop(self, agent: str, session: str) -> bool:
        """End the holds of one session for a message to it, and no other pause; returns whether there were any."""
        target = f"{agent}:{session}"
        in_force = self.holds.context.store.holds().in_force
        ends = [HoldEnd(hold.id, hold.round) for hold in in_force if (hold.scope, hold.target) == (SESSION, target)]
        if not ends or "member" not in self.holds.context.directory.me.roles:
            return False
        # A turn that is resumed before it has ended goes on with its old plan, and gets the message only at its end.
        for _ in range(round(STAND_STILL_S / LOOK_S)):
            if not any(_target_of(row) == target and row.get("stopping") for row in self.sessions()):
                break
            await trio.sleep(LOOK_S)
        await self.holds.end(ends)
        await self._wait_confirmed()
        return True

    async def status(self, call: Call) -> object:
        """Return the holds and the state of each machine; with ``brief`` only the holds, without asking
        other machines.
        """
        if call.flag("brief"):
            return self._holds_json(call, self.holds.context.store.holds().in_force, 0, "")
        return await self._status(call, *self._scope(call))

    def _scope(self, call: Call) -> tuple[int, str]:
        """Return scope and target as the options name them; the scope is 0 without any."""
        project, session = call.optional_text("project", bytes_max=256), call.optional_text("session", bytes_max=256)
        if call.flag("here") + call.flag("sessions") + (project is not None) + (session is not None) > 1:
            raise Usage("give only one of --here, --project, --session and --sessions")
        if session is not None:
            return SESSION, self._find_session(session)
        return (PROJECT, typed_project(project)) if project is not None else (MACHINE if call.flag("here") else 0, "")

    def _pausable_sessions(self) -> list[str]:
        """List ``AGENT:SESSION`` of the running sessions whose hooks can pause them; a delegated agent has no holds."""
        running = (row for row in self.sessions() if row["session"] and row["status"] != "ended" and not row["task"])
        targets = {f"{row['agent']}:{row['session']}" for row in running if row["agent"] in names_with("hook")}
        return sorted(one for one in targets if one == plain(one, TARGET_BYTES_MAX))

    def _find_session(self, text: str) -> str:
        """Return ``AGENT:SESSION`` for the start of an id or a terminal's name; a paused session need not be listed any
        more.
        """
        rows = [row for row in self.sessions() if row["session"]]
        known = {f"{row['agent']}:{row['session']}" for row in rows}
        known |= {f"{agent}:{session}" for agent, session, _, _ in self.holds.pauses.listed()}
        found = set(find_by_id("sessions", text, known, lambda one: one.partition(":")[2], chars_min=PREFIX_CHARS_MIN))
        found = found or {
            f"{row['agent']}:{row['session']}"
            for row in rows
            if text in (row.get("terminal_name"), row.get("terminal"))
        }
        if len(found) != 1:
            raise Usage(
                f"{text[:40]!r} matches {'several sessions' if found else 'no session'}",
                reason=AMBIGUOUS if found else NOT_FOUND,
                hint="see hivemesh fleet",
            )
        if (target := found.pop()) != plain(target, TARGET_BYTES_MAX):
            raise Usage("that session has an id that a hold cannot name")
        return target

    async def _check_started(self, call: Call, target: str) -> None:
        """Refuse an agent a session that it did not start, and ask the user instead."""
        assert call.agent is not None
        session = target.partition(":")[2]
        ids = (row.get("terminal") or row["task"] for row in self.sessions() if row["session"] == session)
        found = (task for id_ in ids if id_ for task in self.tasks.context.store.find(str(id_)))
        if any(self.tasks.submitted_by(task, call.agent) for task in found):
            return

        async def settle(yes: bool) -> str:
            if yes:
                await self.holds.add(SESSION, target, "", by_agent=False)
            return f"to continue: hivemesh session resume {session[:13]}" if yes else ""

        await self.proposals.ask_person(
            Proposal("hold", "an agent asks to pause a session", f"hivemesh session pause {session}", settle)
        )
        hint = "your user was asked in the inbox, or can run"
        raise Refused("an agent pauses only the sessions that it started", reason="agent_caller", hint=hint)

    def _stored(self) -> StoredHolds:
        store = self.holds.context.store
        if store.damage is not None:
            raise Damaged(store.damage.message, path=str(self.holds.store_path), hint=store.damage.hint)
        return store.holds()

    def _others(self) -> list[Member]:
        return sorted(self.holds.others(), key=lambda one: one.name)

    async def _wait_confirmed(self) -> None:
        holds = self.holds
        with trio.move_on_after(CONFIRM_S):
            while True:
                synced, stored = holds.synced(), holds.context.store.holds()
                reachable = (one.node for one in self._others() if one.linked or one.state == "live")
                if all(agrees(stored, holds.published.get(node, Published())) for node in reachable):
                    return
                await synced.wait()

    async def _status(self, call: Call, scope: int, target: str, waiting: int | None = None) -> dict[str, object]:
        holds, me = self.holds, self.holds.context.directory.me
        if waiting is None:
            waiting = (holds.waiting() if scope == MACHINE else await count_waiting(holds)).tasks
        stored = self._stored()
        machines = [_machine_json(me, _applying(stored.in_force, scope, target), heard=True)]
        machines += [] if scope == MACHINE else [self._other_json(one, stored, scope, target) for one in self._others()]
        paused = [
            {"agent": agent, "session": session, "source": source}
            for agent, session, source, _ in holds.pauses.listed()
            if source != SOURCE
        ]
        found = self._holds_json(call, stored.in_force, scope, target) | {
            "machines": machines,
            "waiting": waiting,
            "paused": paused,
        }
        found |= {"trouble": holds.trouble or None, "quota": [], "unmeasured": [], "without_quota": []}
        for more in holds.context.brakes.status:
            found |= more()
        return found

    def _holds_json(self, call: Call, in_force: Sequence[Hold], scope: int, target: str) -> dict[str, object]:
        def shown(hold: Hold) -> dict[str, object]:
            return hold_json(hold) | ({} if is_wide(hold) or call.may_read(hold.target) else {"reason": None})

        first = next(map(shown, _applying(in_force, scope, target)), {})
        return {
            "held": bool(first),
            **{name: first.get(name) for name in ("by", "since", "reason")},
            "holds": [shown(one) for one in in_force],
        }

    def _other_json(self, member: Member, stored: StoredHolds, scope: int, target: str) -> dict[str, object]:
        """Describe another machine; one that is away keeps a hold that it has confirmed, but may have set one since."""
        theirs = self.holds.published.get(member.node, Published())
        applying = _applying(theirs.holds, scope, target)
        heard = agrees(stored, theirs) and (bool(applying) or member.linked or member.state == "live")
        return _machine_json(member, applying, heard=heard)

    def warnings(self) -> tuple[str, ...]:
        """Return the reasons for which nothing starts, for ``status`` and ``doctor``; agents read them too."""
        try:
            in_force = self._stored().in_force
        except MeshError as fault:
            return (f"no task starts, because the holds cannot be read: {fault.message}; {fault.hint}",)
        projects = ", ".join(sorted({one.target for one in in_force if one.scope == PROJECT}))
        found = [f"no task of {projects} starts: it is on hold; see hivemesh fleet holds"] if projects else []
        if wide := next(filter(is_wide, in_force), None):
            found = [
                f"no task starts: {'the fleet' if wide.scope == FLEET else 'this machine'} is on hold, "
                f"set on {wide.by}; see hivemesh fleet holds"
            ]
        found += [f"holds cannot be stored or passed on: {self.holds.trouble}"] if self.holds.trouble else []
        return (
            *found,
            *sorted({f"a task waits: {wait.detail}" for wait in self.tasks.queue.waits() if wait.reason != "hold"}),
        )


def _phone(call: Call) -> bytes:
    """Return four bytes that stand for the call's phone, if that may end only its own holds."""
    if token := call.optional_text("phone", bytes_max=16):
        return digest(token.encode(errors="replace"), size=4, person=b"hivemesh-phone")
    return b""


def _target_of(row: replies.Session) -> str:
    return f"{row['agent']}:{row['session']}"


def _applying(holds: Sequence[Hold], scope: int, target: str) -> list[Hold]:
    """List the holds that apply to a session, a project or else a whole machine, the widest first."""
    found = (
        [one for one in holds if (one.scope, one.target) == (SESSION, target)]
        if scope == SESSION
        else covering(holds, target)
    )
    return sorted(found, key=lambda one: (one.scope, one.since_ms))


def _machine_json(member: Member, holds: Sequence[Hold], *, heard: bool) -> dict[str, object]:
    first = holds[0] if holds and heard else None
    return {
        "node": base32(member.node),
        "name": member.name,
        "state": "held" if first else "free" if heard else "unheard",
        "since": rfc3339(first.since_ms) if first else None,
        "own_hold": any(one.scope == MACHINE for one in holds),
    }
