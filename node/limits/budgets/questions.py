"""Inbox items by which a person lets work go on that a limit or a ``when`` line holds."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import partial

from mesh.base.names import NodeId
from node.base.agents.formats import sessions_of
from node.base.config.shared_rules import short_hash
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.limits.budgets.act_on_sessions import BY_RULE
from node.limits.budgets.limit_lines import CLOCK_JUMPED, Line, Standing, Subject
from node.limits.budgets.meter import Meter
from node.limits.budgets.stopped_turns import wake_key
from node.limits.budgets.stored_state import Memory
from node.limits.everywhere.merge import by_date
from node.limits.everywhere.service import Everywhere
from node.limits.pauses import Pauses
from node.sessions.watcher import Watcher

OPEN_MAX = 8
"""Open items; further ones open as these are answered."""


def described(scope: dict[str, str | None]) -> str:
    """Name the sessions that share a count."""
    if session := scope.get("session"):
        return f"session {session[: sessions_of(scope['agent'] or '').id_chars]}"
    return f"project {scope['project']}" if "project" in scope else scope.get("agent") or "this machine"


_HINT = "To change the limit, see: hivemesh help spending"


@dataclass(slots=True)
class Questions:
    """Keeps one item open for each cause. One that was denied comes back at the next call that it stops."""

    proposals: NodeQuestions
    meter: Meter
    memory: Memory
    pauses: Pauses
    everywhere: Everywhere
    watcher: Watcher
    me: NodeId
    changed: Callable[[], None]
    _open: set[str] = field(default_factory=set)
    _denied: set[str] = field(default_factory=set)

    def ask_again(self, standings: Iterable[Standing]) -> None:
        """Forget the no to some limits."""
        self._denied -= set(map(_key, standings))

    async def update(
        self, held: Iterable[tuple[Subject, Standing]], listed: Iterable[Subject], own: Collection[Line]
    ) -> None:
        """Open the items of some limits and of the listed sessions that rules have paused, and withdraw all others.

        ``own`` are the user's lines, as opposed to those of repositories.
        """
        held = sorted(held, key=lambda pair: bool(pair[0].session))  # Of several with one key, the last one counts.
        wanted = {one.key: one for one in (*self._of_pauses(listed), *(self._of_limit(*pair, own) for pair in held))}
        self._denied &= wanted.keys()
        keys = [key for key in wanted if key not in self._denied][:OPEN_MAX]
        for key in self._open.difference(keys):
            self.proposals.withdraw(key)
        self._open = set(keys)
        for key in keys:
            await self.proposals.ask_person(wanted[key])

    def _of_limit(self, subject: Subject, standing: Standing, own: Collection[Line]) -> Proposal:
        line, whom, is_common = standing.line, described(standing.scope), self._is_common(standing)
        if standing.is_reached:
            what = f"{whom} has reached its limit of {line.shown(standing.bound)}"
            what = what if standing.scope else f"your agents have reached their limit of {line.shown(standing.bound)}"
            yes = (
                "lifts it until the quota is reset"
                if line.measure == "quota"
                else f"allows a further {line.shown(line.amount)}"
            )
        else:
            what = f"a limit of {whom} cannot be checked: {standing.doubt}"
            yes = (
                "accepts the clock as correct"
                if standing.doubt == CLOCK_JUMPED
                else "allows tool calls anyway; the limit still applies to what can be counted"
            )
        if is_common:
            yes += f" to {whom}" if standing.scope else ""
            yes += " in total, on all machines whose agents you can control from here"
        text = f"{line.in_words()}\nA yes {yes}.\n{_HINT}"
        label = "Continue"
        has_amount = standing.is_reached and line.measure != "quota"
        if has_amount:
            label = f"Allow {line.shown(line.amount)} more"
        settle = partial(self._settle, _key(standing), partial(self._go_on, standing))
        return Proposal(
            _key(standing),
            what,
            text,
            settle,
            project=(subject.project or "") if standing.scope.keys() - {"agent"} else "",
            # Each machine has this item, so the others list it only if something waits here.
            published=not is_common or bool(subject.session),
            cause=self.cause(standing),
            yes_label=label,
            hints=(_HINT,),
            raises_limit=has_amount and any(line.id == other.id for other in own),
            # Another machine's yes is not shared, or it would borrow this machine's right to speak.
            settle_remote=partial(self._settle, _key(standing), partial(self.meter.go_on, standing)),
            wake=partial(self._wake_stopped, standing)
            if standing.is_reached and line.then in ("pause", "stop")
            else None,
        )

    async def _wake_stopped(self, standing: Standing, is_from_here: bool) -> None:
        """Let the sessions go on that a limit has stopped."""
        is_shared = is_from_here and self._is_common(standing)
        key, bound = wake_key(standing.key), self.memory.allowed(standing.key)
        await self.memory.allow(key, bound)
        if is_shared:  # The allowance can close another machine's item before the answer arrives there.
            await self.everywhere.grant(key, bound)
        self.watcher.announce()

    def cause(self, standing: Standing) -> bytes:
        """Hash a count; machines that have reached one limit by the same count get the same hash."""
        text = by_date(standing.key) if self._is_common(standing) else self.me.hex() + _key(standing)
        return bytes.fromhex(short_hash(text))

    def _is_common(self, standing: Standing) -> bool:
        """Tell whether other machines have reached the same limit by the same count."""
        is_of_all = standing.line.measure != "quota" and "session" not in standing.scope
        return standing.is_reached and is_of_all and self.everywhere.binds_others(standing.line.text)

    async def _go_on(self, standing: Standing) -> str:
        note = await self.meter.go_on(standing)
        if self._is_common(standing):
            await self.everywhere.grant(standing.key, self.memory.allowed(standing.key))
            return f"{note}, also on the other machines whose agents you can control from here"
        return note

    def _of_pauses(self, listed: Iterable[Subject]) -> Iterable[Proposal]:
        if self.pauses.damaged:
            text = "Allowing writes it again without any pause. Until then every tool call asks."
            yield Proposal(
                "pauses",
                "the file of paused sessions is damaged",
                text,
                partial(self._settle, "pauses", partial(self._resume, "", "", "")),
            )
        for agent, session, project, _ in listed:
            for source, pause in self.pauses.of(agent, session).items():
                if source.startswith(BY_RULE):
                    key, what = (
                        f"{source} {session}",
                        f"a rule has {'stopped' if pause['stop'] else 'paused'} "
                        f"{described({'agent': agent, 'session': session})}",
                    )
                    settle = partial(self._settle, key, partial(self._resume, agent, session, source))
                    yield Proposal(key, what, f"{pause['reason']}\nA yes resumes it.", settle, project=project or "")

    async def _resume(self, agent: str, session: str, source: str) -> str:
        await self.pauses.resume(agent, session, source)
        return "calls continue; a session whose turn has ended needs a new prompt"

    async def _settle(self, key: str, go_on: Callable[[], Awaitable[str]], yes: bool) -> str:
        if not yes:
            self._denied.add(key)
            return "it stays paused"
        note = await go_on()
        self.changed()
        return note


def _key(standing: Standing) -> str:
    return f"limit {standing.key}{standing.bound if standing.is_reached else standing.doubt}"
