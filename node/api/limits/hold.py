"""Composition of holds, and the handlers of ``hold on``, ``hold off`` and ``hold status``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

import trio

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.errors import Damaged, MeshError, Refused, Usage
from mesh.base.names import NodeId, base32, typed_project
from mesh.base.ports import Member
from mesh.replica.group_keys import GroupKeys
from mesh.replica.replica import Replica
from node.api.fleet_filter import FleetRow
from node.api.limits.parts import LimitParts
from node.control.call import Call
from node.daemon.readers import is_cut_off, make_brake_sealer
from node.inbox.proposals import Proposal, Proposals
from node.limits.hold.exchange import count_waiting, run_answers
from node.limits.hold.merge import Published, agrees, covering, is_wide, shared
from node.limits.hold.records import HoldRecords, plain
from node.limits.hold.service import SOURCE, Holds, hold_json
from node.messages.hold import (
    FLEET,
    HOLD_REVISION,
    MACHINE,
    PROJECT,
    REASON_BYTES_MAX,
    SESSION,
    TARGET_BYTES_MAX,
    Hold,
    HoldEnd,
)
from node.peers.rights import BRAKE, roles_for
from node.supervisor import Supervisor
from node.tasks.api import Tasks
from node.tasks.state.holds import StoredHolds
from node.terminals.terminal import PREFIX_CHARS_MIN

CONFIRM_S = 3.0
"""Longest wait for the confirmations of live machines; the others are listed as unheard."""


def start_hold(parts: LimitParts, nursery: Supervisor) -> None:
    """Start the services, and add their handlers."""
    node, context = parts.node, parts.node.runs.context
    records = HoldRecords(node.replica, node.replica, make_brake_sealer(node.keyring, node.replica))
    holds = Holds(context, records, parts.pauses, node.journal, node.home.tasks_db, partial(_is_too_old, node.keyring, node.replica), node.live.rights)
    context.brakes.at_start.append(holds.wait_for_unstored)
    context.brakes.at_offer.append(holds.wait_for_worker)
    handlers = HoldHandlers(holds, node.runs, parts.fleet.rows, node.inbox.sessions.proposals)
    parts.verbs.update({"hold.on": handlers.on, "hold.off": handlers.off, "hold.status": handlers.status})
    parts.warnings.append(handlers.warnings)
    # These run only once the other parts have added their brakes.
    nursery.keep_running("holds", holds.run)
    nursery.keep_running("holds", run_answers, holds)


def _is_too_old(keyring: GroupKeys, replica: Replica, node: NodeId) -> bool:
    return (heard := replica.heard.get(node)) is not None and (heard.presence.revision < HOLD_REVISION or is_cut_off(keyring, replica, node))


@dataclass(frozen=True, slots=True)
class HoldHandlers:
    """Handlers of ``hold``.

    Attributes:
        sessions: Lists the sessions of all machines.
    """

    holds: Holds
    runs: Tasks
    sessions: Callable[[], list[FleetRow]]
    proposals: Proposals

    async def on(self, call: Call) -> object:
        """Set a hold; returns the status once the live machines have confirmed it."""
        scope, target = self._scope(call)
        if scope != MACHINE and self.holds.context.directory.me.roles.isdisjoint(roles_for(BRAKE)):
            raise Refused("only a machine with the role member or viewer holds other machines", reason="role", hint="to hold this one: hivemesh hold on --here")
        reason = plain(redact(call.optional_text("reason", bytes_max=REASON_BYTES_MAX) or ""), REASON_BYTES_MAX)
        if scope == SESSION and call.agent is not None:
            await self._check_started(call, target)
        await self.holds.add(scope or FLEET, target, reason, by_agent=call.agent is not None)
        if scope != MACHINE:
            await self._wait_confirmed()
        return await self._status(call, scope, target)

    async def off(self, call: Call) -> object:
        """End the holds that the options name: without any, those of the fleet and of this machine, and if there are none, unless ``wide``, all."""
        scope, target = self._scope(call)
        in_force = self.holds.context.store.holds().in_force
        named = [one for one in in_force if ((one.scope, one.target) == (scope, target) if scope else is_wide(one))]
        if not (named or scope or call.flag("wide")):
            named = list(in_force)
        is_member = "member" in self.holds.context.directory.me.roles
        if shared(named) and not is_member:
            raise Refused("only a machine with the role member ends a hold of the fleet", reason="role", hint="run it on another machine of yours")
        self.holds.check_writable()
        ends, resume = [HoldEnd(one.id, one.round) for one in named], target if scope == SESSION else ""
        waiting = await count_waiting(self.holds, ends, resume)
        if ends:
            await self.holds.end(ends)
            await self._wait_confirmed()
        if waiting.refused:
            raise Refused("the hold has ended, but " * bool(ends) + waiting.refused, reason="not_named")
        resumed = self.holds.resume(resume, self.holds.context.directory.me)[0] or waiting.resumed
        found = await self._status(call, scope, target, waiting.tasks - waiting.freed)
        return found | {"ended": [hold_json(one) for one in named], "starting": waiting.freed, "resumed": resumed}

    async def status(self, call: Call) -> object:
        """Return the holds and the state of each machine; with ``brief`` only the holds, without asking other machines."""
        if call.flag("brief"):
            return self._holds_json(call, self.holds.context.store.holds().in_force, 0, "")
        return await self._status(call, *self._scope(call))

    def _scope(self, call: Call) -> tuple[int, str]:
        """Return scope and target as the options name them; the scope is 0 without any."""
        project, session = call.optional_text("project", bytes_max=256), call.optional_text("session", bytes_max=256)
        if call.flag("here") + (project is not None) + (session is not None) > 1:
            raise Usage("give only one of --here, --project and --session")
        if session is not None:
            return SESSION, self._find_session(session)
        return (PROJECT, typed_project(project)) if project is not None else (MACHINE if call.flag("here") else 0, "")

    def _find_session(self, text: str) -> str:
        """Return ``AGENT:SESSION`` for the start of an id or a terminal's name; a paused session need not be listed any more."""
        rows = [row for row in self.sessions() if row["session"]]
        known = {f"{row['agent']}:{row['session']}" for row in rows}
        known |= {f"{agent}:{session}" for agent, session, _, _ in self.holds.pauses.listed()}
        found = {one for one in known if len(text) >= PREFIX_CHARS_MIN and one.partition(":")[2].startswith(text)}
        found = found or {f"{row['agent']}:{row['session']}" for row in rows if text in (row.get("terminal_name"), row.get("terminal"))}
        if len(found) != 1:
            raise Usage(f"{text[:40]!r} matches {'several sessions' if found else 'no session'}", hint="see hivemesh fleet")
        if (target := found.pop()) != plain(target, TARGET_BYTES_MAX):
            raise Usage("that session has an id that a hold cannot name")
        return target

    async def _check_started(self, call: Call, target: str) -> None:
        """Refuse an agent a session that it did not start, and ask the user instead."""
        assert call.agent is not None
        session = target.partition(":")[2]
        ids = (row.get("terminal") or row["task"] for row in self.sessions() if row["session"] == session)
        tasks = (task for id_ in ids if id_ for task in self.runs.context.store.find(str(id_)))
        if any(self.runs.submitted_by(task, call.agent) for task in tasks):
            return

        async def settle(yes: bool) -> str:
            if yes:
                await self.holds.add(SESSION, target, "", by_agent=False)
            return f"to let it go on: hivemesh hold off --session {session[:8]}" if yes else ""

        asked = await self.proposals.open(Proposal("hold", "an agent asks to pause a session", f"hivemesh hold on --session {session}", settle))
        hint = "your user was asked in the inbox, or can run" if asked else "your user can run"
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
                reachable = (one.node for one in self._others() if (one.linked or one.state == "live") and not holds.is_too_old(one.node))
                if all(agrees(stored, holds.published.get(node, Published())) for node in reachable):
                    return
                await synced.wait()

    async def _status(self, call: Call, scope: int, target: str, waiting: int | None = None) -> dict[str, object]:
        holds, me = self.holds, self.holds.context.directory.me
        if waiting is None:
            waiting = (holds.waiting() if scope == MACHINE else await count_waiting(holds)).tasks
        stored = self._stored()
        machines = [_machine_json(me, _applying(stored.in_force, scope, target), heard=True, too_old=False)]
        machines += [] if scope == MACHINE else [self._other_json(one, stored, scope, target) for one in self._others()]
        paused = [{"agent": agent, "session": session, "source": source} for agent, session, source, _ in holds.pauses.listed() if source != SOURCE]
        found = self._holds_json(call, stored.in_force, scope, target) | {"machines": machines, "waiting": waiting, "paused": paused}
        found |= {"trouble": holds.trouble or None, "quota": [], "unmeasured": []}
        for more in holds.context.brakes.status:
            found |= more()
        return found

    def _holds_json(self, call: Call, in_force: Sequence[Hold], scope: int, target: str) -> dict[str, object]:
        def shown(hold: Hold) -> dict[str, object]:
            return hold_json(hold) | ({} if is_wide(hold) or call.may_read(hold.target) else {"reason": None})

        first = next(map(shown, _applying(in_force, scope, target)), {})
        return {"held": bool(first), **{name: first.get(name) for name in ("by", "since", "reason")}, "holds": [shown(one) for one in in_force]}

    def _other_json(self, member: Member, stored: StoredHolds, scope: int, target: str) -> dict[str, object]:
        """Describe another machine; one that is away keeps a hold that it has confirmed, but may have set one since."""
        theirs, too_old = self.holds.published.get(member.node, Published()), self.holds.is_too_old(member.node)
        applying = _applying(theirs.holds, scope, target)
        heard = not too_old and agrees(stored, theirs) and (bool(applying) or member.linked or member.state == "live")
        return _machine_json(member, applying, heard=heard, too_old=too_old)

    def warnings(self) -> tuple[str, ...]:
        """Return the reasons for which nothing starts, for ``status`` and ``doctor``; agents read them too."""
        try:
            in_force = self._stored().in_force
        except MeshError as fault:
            return (f"no task starts, because the holds cannot be read: {fault.message}; {fault.hint}",)
        projects = ", ".join(sorted({one.target for one in in_force if one.scope == PROJECT}))
        found = [f"no task of {projects} starts: it is on hold; see hivemesh hold status"] if projects else []
        if wide := next(filter(is_wide, in_force), None):
            found = [f"no task starts: {'the fleet' if wide.scope == FLEET else 'this machine'} is on hold, set on {wide.by}; see hivemesh hold status"]
        found += [f"holds cannot be stored or passed on: {self.holds.trouble}"] if self.holds.trouble else []
        return (*found, *sorted({f"a task waits: {wait.detail}" for wait in self.runs.queue.waits() if wait.reason != "hold"}))


def _applying(holds: Sequence[Hold], scope: int, target: str) -> list[Hold]:
    """List the holds that apply to a session, a project or else a whole machine, the widest first."""
    found = [one for one in holds if (one.scope, one.target) == (SESSION, target)] if scope == SESSION else covering(holds, target)
    return sorted(found, key=lambda one: (one.scope, one.since_ms))


def _machine_json(member: Member, holds: Sequence[Hold], *, heard: bool, too_old: bool) -> dict[str, object]:
    first = holds[0] if holds and heard else None
    return {
        "node": base32(member.node),
        "name": member.name,
        "state": "held" if first else "free" if heard else "unheard",
        "since": rfc3339(first.since_ms) if first else None,
        "own_hold": any(one.scope == MACHINE for one in holds),
        "too_old": too_old,
    }
