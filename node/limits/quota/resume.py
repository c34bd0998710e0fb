"""Going on at the reset: a session that stopped at its quota gets an offer in the inbox, or a message that lets it
continue.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from node.base.agents.extras import QUOTAS
from node.base.agents.registry import title_of
from node.base.agents.transcript import Kind
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.limits.quota.state_file import SETTLED_MAX
from node.limits.quota.tracker import QuotaTracker
from node.sessions.say.delivery import SayDelivery
from node.sessions.status.summary import NO_PROJECT, SessionBody
from node.sessions.transcripts.store import main_position
from node.sessions.watcher import Watcher

GO_ON = "The quota has been reset. Go on with the work that its limit interrupted."

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Resumer:
    """Acts once on each stop at a limit, when the limit is over.

    Attributes:
        is_held: Returns whether a hold covers a session.
    """

    watcher: Watcher
    tracker: QuotaTracker
    proposals: NodeQuestions
    say: SayDelivery
    is_held: Callable[[SessionBody], bool]
    _offered: set[bytes] = field(default_factory=set)
    _failed: set[bytes] = field(default_factory=set)

    async def look(self) -> None:
        """Open and withdraw offers, and let sessions go on. One that cannot go on by itself gets the offer."""
        settings, due = self.tracker.settings(), set[bytes]()
        for state in self.watcher.listed() if settings.resume != "off" else ():
            body = state.body
            if (
                body.turn_status != "your_turn"
                or not (body.limit and body.limit.used_pct == 100)
                or body.agent not in QUOTAS
                or not (found := self._stop_of(body))
            ):
                continue
            stop, used = found
            if stop in self.tracker.file.state.settled or 100 in used.values():
                continue
            braked = any(used.get(window, 0) >= pct for window, pct in settings.pause_pct.items())
            if settings.resume == "auto" and stop not in self._failed and not braked and not self.is_held(body):
                try:
                    await self._settle(body, stop, True)
                    continue
                except MeshError as error:
                    self._failed.add(stop)
                    _log.warning("a session cannot go on at the reset of its quota: %s", error.message)
            due.add(stop)
            if self.proposals.id_of(_key(stop)) is None:
                await self._offer(body, stop)
        for stop in self._offered - due:
            self.proposals.withdraw(_key(stop))
        self._offered = due
        self._failed &= due

    def _stop_of(self, body: SessionBody) -> tuple[bytes, dict[str, int]] | None:
        """Return the digest of a session's stop and the quota of its login, if a refusal is the last that happened in
        it.
        """
        try:
            position = self.watcher.database.read(
                lambda connection: main_position(connection, body.agent, body.session)
            )
        except MeshError:
            return None
        if position is None or position.state.event != Kind.LIMIT.value:
            return None
        stop = digest(
            f"{body.agent} {body.session} {position.state.event_ms}".encode(), size=8, person=b"hivemesh-resume"
        )
        return stop, self.tracker.of_login(self.tracker.logins.of_session(body.agent, position.path))

    async def _offer(self, body: SessionBody, stop: bytes) -> None:
        what = f"let {title_of(body.agent)} go on in session {body.session[:13]}: its quota is reset"
        project = "" if body.project == NO_PROJECT else body.project
        await self.proposals.ask_person(Proposal(_key(stop), what, GO_ON, partial(self._settle, body, stop), project))

    async def _settle(self, body: SessionBody, stop: bytes, allowed: bool) -> str:
        file = self.tracker.file
        if allowed and stop not in file.state.settled:
            await self.say.queue(body.agent, body.session, GO_ON)
        file.state = replace(file.state, settled=(*file.state.settled, stop)[-SETTLED_MAX:])
        await file.save()
        return "the session is told to go on" if allowed else ""


def _key(stop: bytes) -> str:
    return f"resume {stop.hex()}"
