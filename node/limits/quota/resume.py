"""Going on at the reset: a session that stopped at its quota gets an offer in the inbox, or a message that lets it
continue.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

import trio

from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from node.base.agents.extras import QUOTAS
from node.base.agents.registry import title_of
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.limits.quota.at_limit import LimitQuestions
from node.limits.quota.state_file import SETTLED_MAX
from node.limits.quota.tracker import QuotaTracker
from node.sessions.say.delivery import SayDelivery
from node.sessions.status.summary import NO_PROJECT, SessionBody, SessionState
from node.sessions.transcripts.reader import read_end
from node.sessions.transcripts.store import Key, main_path
from node.sessions.watcher import Watcher
from node.terminals.dialogs.watch import DialogWatch

GO_ON = "The quota has been reset. Go on with the work that its limit interrupted."
OWN_START_MS = 5 * 60_000
"""Time after the reset in which an agent that continues by itself is left to do so; then it is treated as any other."""
TAIL_BYTES = 256 << 10
"""End of a transcript that is searched for the notice of such an agent."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Resumer:
    """Has a person asked about each stop at a limit, and acts once on it when the limit is over.

    Attributes:
        is_held: Returns whether a hold covers a session.
        awaits_own_start: A session is left to continue by itself, so time alone can make a further look necessary.
    """

    watcher: Watcher
    tracker: QuotaTracker
    proposals: NodeQuestions
    limit_questions: LimitQuestions
    dialogs: DialogWatch
    say: SayDelivery
    is_held: Callable[[SessionBody], bool]
    awaits_own_start: bool = False
    _offered: set[bytes] = field(default_factory=set)
    _failed: set[bytes] = field(default_factory=set)

    async def look(self) -> None:
        """Open and withdraw items, and let sessions go on. One that cannot go on by itself gets the offer."""
        settings, due = self.tracker.settings(), set[bytes]()
        limited = dict[bytes, SessionState]()
        at_limit = set[Key]()
        self.awaits_own_start = False
        for state in self.watcher.listed() if settings.resume != "off" else ():
            body, stored = state.body, self.tracker.file.state
            if body.status == "ended" or body.agent not in QUOTAS or not (body.limit and body.limit.used_pct == 100):
                continue
            refused_ms = self.watcher.refused_ms(body.agent, body.session)
            if refused_ms is None:
                continue
            stop = _digest(f"{body.agent} {body.session} {refused_ms}")
            # A further prompt before the reset is refused too, and must not undo the person's answer.
            window = _digest(f"{body.agent} {body.session} until {body.limit.resets_at_ms or refused_ms}")
            if stop in stored.settled or window in stored.settled:
                continue
            if body.status == "limited" or self.tracker.clock().wall_ms < (body.limit.resets_at_ms or 0):
                at_limit.add(body.key)
                if window not in stored.waiting:
                    limited[window] = state
                continue
            used = self._used_by(body)
            if body.turn_status not in ("your_turn", "needs_you") or 100 in used.values():
                continue
            is_early = self.tracker.clock().wall_ms < (body.limit.resets_at_ms or 0) + OWN_START_MS
            if is_early and await continues_alone(self.watcher, body):
                self.awaits_own_start = True
                continue
            braked = any(used.get(name, 0) >= pct for name, pct in settings.pause_pct.items())
            goes_on = window in stored.waiting or (settings.resume == "auto" and not braked)
            if goes_on and stop not in self._failed and not self.is_held(body):
                try:
                    await self._settle(body, stop, True)
                    continue
                except MeshError as error:
                    self._failed.add(stop)
                    _log.warning("a session cannot go on at the reset of its quota: %s", error.message)
            if body.turn_status == "needs_you":
                continue
            due.add(stop)
            if self.proposals.id_of(_key(stop)) is None:
                await self._offer(body, stop)
        self.limit_questions.keep(limited)
        self.dialogs.at_limit = at_limit
        for stop in self._offered - due:
            self.proposals.withdraw(_key(stop))
        self._offered = due
        self._failed &= due

    def _used_by(self, body: SessionBody) -> dict[str, int]:
        """Return the quota of a session's login; without a transcript here, as in a sandbox, that of the usual one."""
        return self.tracker.of_login(self.tracker.logins.of_session(body.agent, _transcript(self.watcher, body)))

    async def _offer(self, body: SessionBody, stop: bytes) -> None:
        what = f"let {title_of(body.agent)} go on in session {body.session[:13]}: its quota is reset"
        project = "" if body.project == NO_PROJECT else body.project
        await self.proposals.ask_person(Proposal(_key(stop), what, GO_ON, partial(self._settle, body, stop), project))

    async def _settle(self, body: SessionBody, stop: bytes, allowed: bool) -> str:
        file = self.tracker.file
        if allowed and stop not in file.state.settled:
            await self.say.queue(body.agent, body.session, GO_ON)
            try:  # At a limit Codex offers a cheaper model, and takes no prompt until that is answered.
                await self.dialogs.leave_dialog(body.key)
            except MeshError as error:
                _log.info("the dialog of a session at its limit stays: %s", error.message)
        file.state = replace(file.state, settled=(*file.state.settled, stop)[-SETTLED_MAX:])
        await file.save()
        return "the session is told to continue" if allowed else ""


async def continues_alone(watcher: Watcher, body: SessionBody) -> bool:
    """Tell whether a session's agent has set itself to continue at the reset; False without a transcript here."""
    tail = await trio.to_thread.run_sync(read_end, _transcript(watcher, body), TAIL_BYTES)
    return QUOTAS[body.agent].continues_alone(tail)


def _transcript(watcher: Watcher, body: SessionBody) -> str:
    try:
        return watcher.database.read(main_path, body.agent, body.session) or ""
    except MeshError:
        return ""


def _key(stop: bytes) -> str:
    return f"resume {stop.hex()}"


def _digest(text: str) -> bytes:
    return digest(text.encode(), size=8, person=b"hivemesh-resume")
