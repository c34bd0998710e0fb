"""Handler of ``machine pair``: connects two machines on one LAN, with a user at each of them.

Nothing is sent before the user has chosen the other machine by its name. Nothing is granted before the digits of each
machine were typed on the other one. A machine never shows the digits that must be typed on it.
"""

from __future__ import annotations

import math
import os
import unicodedata
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING

import trio

from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.base.names import base32, clean_name, fingerprint_text, name_key, suffix
from mesh.discovery.announcements import Sighting, is_instance
from mesh.join.client import JoinUnfinished, join_over
from mesh.join.pair_session import DIGITS_S, PairSessions
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.sas import ROLES, Introduction, KeyAgreement, is_issuer
from mesh.link.connector import may_be_denied
from mesh.records.kinds import role_names
from node.base.operations.call import AfterReply, Call
from node.base.system.firewall import port_advice
from node.base.system.launchd import LOCAL_NETWORK_MEND
from node.base.system.processes import DARWIN
from node.machines.membership.invites import REMOVED, InviteHandlers

if TYPE_CHECKING:
    from mesh.discovery.discovery import Discovery

LOOK_S = 120.0
"""Time for which a machine announces its name for pairing and searches for the other machine."""
NEW_S = 86_400
"""Age up to which a machine that is alone announces its name while ``hivemesh`` shows the full screen."""
BROWSE_S = 1.5
AGAIN_S = 1.0
"""Pause before the chosen machine is asked again, if its user has not chosen this one yet."""
ADVISE_S = 15.0
"""Time after which the user is told about the firewall, while opening it can still save this pairing."""
SHOWN_MAX = 8
"""Machines listed to choose from; if there are more, a note is printed once."""
LINK_TTL_S = 120
"""Validity of the invite that pairing creates; it is closed when the pairing ends."""
_ONCE_MORE = "run `machine pair` on both machines, and choose the other machine on each"


@dataclass(frozen=True, slots=True)
class NearbyMachine:
    """A machine that announces itself for pairing; none of this is authenticated.

    Attributes:
        instance: Name of its mDNS service instance.
        name: Name of the machine.
        addresses: ``host:port``, nearest first.
    """

    instance: str
    name: str
    addresses: tuple[str, ...]


class NearbyMachines:
    """The machines to choose from, numbered in the order in which they were found.

    Args:
        call: The running call, which gets an event for each machine.
        names: Names that a stranger could use to deceive the user, each with a warning.
    """

    def __init__(self, call: Call, names: Mapping[str, str]) -> None:
        self._call = call
        self._names = names
        self._candidates: dict[str, NearbyMachine] = {}
        self._full = False

    async def offer(self, sighting: Sighting) -> None:
        """Add a machine to the list, or update the addresses of a listed one."""
        if sighting.pairing is None or not is_instance(sighting.instance):
            return
        addresses = tuple(sighting.endpoints)
        known = self._candidates.get(sighting.instance)
        if known is None and len(self._candidates) >= SHOWN_MAX:
            if not self._full:
                self._full = True
                await self._call.note(
                    f"more than {SHOWN_MAX} machines are pairing on this LAN; only {SHOWN_MAX} are listed"
                )
            return
        name = known.name if known else sighting.pairing
        self._candidates[sighting.instance] = NearbyMachine(sighting.instance, name, addresses)
        if known is None:
            await self._call.event(self._found(len(self._candidates), self._candidates[sighting.instance]))

    def _found(self, number: int, candidate: NearbyMachine) -> dict[str, object]:
        return {
            "kind": "found",
            "number": number,
            "name": candidate.name,
            "addresses": list(candidate.addresses),
            "warning": self._warning(candidate.name),
        }

    def _warning(self, name: str) -> str | None:
        if not name.isascii() and any(
            "LATIN" not in unicodedata.name(c, "") for c in name if c.isalpha() and not c.isascii()
        ):
            return "its name has letters that look like other letters"
        return self._names.get(name_key(name))

    def chosen(self, word: str) -> NearbyMachine | None:
        """Return the machine with a typed number; None if the number is not in the list."""
        listed = list(self._candidates.values())
        return (
            listed[int(word) - 1]
            if word.isascii() and word.isdigit() and len(word) < 4 and 0 < int(word) <= len(listed)
            else None
        )

    def __bool__(self) -> bool:
        return bool(self._candidates)


@dataclass(frozen=True, slots=True)
class _PairRun:
    """State of one call of ``pair``.

    Attributes:
        mine: This machine's introduction to the other one.
        until_s: End of the search, by trio's clock.
        hide: Stops announcing this machine for pairing.
    """

    call: Call
    mine: Introduction
    until_s: float
    hide: Callable[[], None]


@dataclass(slots=True)
class _Attempts:
    """The outcome of this machine's attempts to connect to the chosen one.

    Attributes:
        port: The port on which this machine listens.
        is_reached: The chosen machine has answered, if only with a refusal.
        failure: The first error of the network, which is that of the nearest address.
    """

    chosen: NearbyMachine
    port: int
    is_reached: bool = False
    failure: MeshError | None = None

    def note(self, error: MeshError) -> None:
        """Record a failed attempt."""
        if isinstance(error, Refused):
            self.is_reached = True
        elif self.failure is None:
            self.failure = error

    def advice(self) -> str:
        """Say how to let one of the two connections through."""
        advice = port_advice("tcp", self.port)
        return f"{LOCAL_NETWORK_MEND}; or {advice}" if may_be_denied(self.failure) else advice

    def error(self) -> Unreachable:
        """Explain why no pairing began."""
        late = f"{self.chosen.name} did not pair within two minutes"
        if self.is_reached:
            return Unreachable(f"{late}: this machine was not chosen there", hint=_ONCE_MORE)
        why = self.failure.message if self.failure else f"{', '.join(self.chosen.addresses)} did not answer"
        return Unreachable(
            f"{late}: {why}, and it did not connect to TCP port {self.port} here",
            hint=f"if you chose this machine there, {self.advice()}",
        )


@dataclass(frozen=True, slots=True)
class PairHandlers:
    """Handler of ``machine pair``.

    Attributes:
        letting_in: Handlers of ``invite`` and ``join``, whose functions pairing uses.
        port: The port on which this machine listens.
    """

    letting_in: InviteHandlers
    port: int

    async def pair(self, call: Call) -> object:
        """Find the other machine, authenticate it by the typed digits, and invite it or join its mesh."""
        discovery = self._discovery()
        mine = self._introduction()
        with self._meeting.run(), ExitStack() as shown:
            run = _PairRun(call, mine, trio.current_time() + LOOK_S, shown.close)
            shown.enter_context(discovery.showing(mine.name))
            await call.event({"kind": "looking", "name": mine.name, "seconds": int(LOOK_S)})
            chosen = await self._choose(run, discovery)
            await call.event({"kind": "waiting", "name": chosen.name})
            return await self._meet(run, chosen, discovery)

    async def nearby(self, call: Call) -> object:
        """Send the names of the machines that look for another one, while this one is alone; until cancelled.

        A new machine announces its name meanwhile. It accepts no connection for that: only ``pair`` does.
        """
        letting_in, discovery = self.letting_in, self.letting_in.discovery
        if discovery is not None:
            mine = letting_in.pairing.standing(alone=True)

            def is_alone() -> bool:
                return not any(one.is_in for one in letting_in.replica.members())

            if is_alone():
                await discovery.browse(0)
            if is_alone() and self._is_new(mine):
                with discovery.showing(mine.name):
                    await _send_nearby(call, discovery, lambda: is_alone() and self._is_new(mine))
            await _send_nearby(call, discovery, is_alone)
        await call.event({"kind": "machine.pair.nearby", "machine.pair.nearby": []})
        return await trio.sleep_forever()

    def _is_new(self, mine: Introduction) -> bool:
        return abs(self.letting_in.read_clock().wall_s - mine.founded_s) < NEW_S

    @property
    def _meeting(self) -> PairSessions:
        return self.letting_in.pairing.meeting

    def _discovery(self) -> Discovery:
        if self.letting_in.discovery is None:
            raise Refused(
                "discovery is off on this machine, so it cannot find others",
                reason="no_discovery",
                hint="use `hivemesh invite`, or turn discovery on: hivemesh config set discovery true",
            )
        return self.letting_in.discovery

    def _introduction(self) -> Introduction:
        """Return this machine's introduction.

        Raises:
            Refused: This machine can neither invite another one nor join another mesh.
        """
        obstacles = self.letting_in.obstacles()
        mine = self.letting_in.pairing.standing(alone=not obstacles)
        if obstacles and self.letting_in.replica.me.state == "expelled":
            raise Refused(REMOVED, reason="role", hint="to pair it again, first: hivemesh machine leave")
        if obstacles and not mine.able:
            raise Refused(
                "this machine cannot invite others, and cannot join another mesh, because it is in a mesh with "
                f"{obstacles}",
                reason="role",
                hint=(
                    f"run `machine pair` on {self.letting_in.replica.describe_admins()}; "
                    f"or, to join another mesh, run `leave` first{self.letting_in.replica.advise_without_admin()}"
                ),
            )
        return mine

    # Choosing --------------------------------------------------------------------------------------------------

    async def _choose(self, run: _PairRun, discovery: Discovery) -> NearbyMachine:
        """List the machines that are pairing, until the user has chosen one."""
        choice = NearbyMachines(run.call, self._names(run.mine))
        chosen: list[NearbyMachine] = []
        with trio.move_on_at(run.until_s):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_look, discovery, choice)
                while not chosen:
                    found = choice.chosen(await _read_answer(run.call, "choose"))
                    if found is None:
                        await run.call.event({"kind": "again", "reason": "number"})
                    else:
                        chosen.append(found)
                nursery.cancel_scope.cancel()
        if chosen:
            return chosen[0]
        if choice:
            raise Refused("no machine was chosen within two minutes", reason="timeout", hint=_ONCE_MORE)
        state, reason = discovery.state
        detail = f" (discovery is off here: {reason})" if state == "off" else ""
        hint = "run `machine pair` on both machines at the same time; across networks: hivemesh invite"
        if DARWIN:
            hint += f". If macOS keeps HiveMesh from the LAN, {LOCAL_NETWORK_MEND}"
        elif await discovery.is_deaf():
            detail = detail or " (no multicast arrives from it)"
            hint = port_advice("udp", 5353) + "; or use `hivemesh invite`"
        raise Unreachable(
            f"no other machine that runs `machine pair` was found on this LAN within two minutes{detail}", hint=hint
        )

    def _names(self, mine: Introduction) -> dict[str, str]:
        """Return the names that a stranger could use to deceive the user, each with a warning."""
        taken = {
            name_key(m.name): f"{m.name}~{suffix(m.node)} ({m.state}) in your mesh has the same name"
            for m in self.letting_in.replica.members()
            if m.is_in
        }
        return taken | {name_key(mine.name): "it has the same name as this machine"}

    # Pairing ---------------------------------------------------------------------------------------------------

    async def _meet(self, run: _PairRun, chosen: NearbyMachine, discovery: Discovery) -> object:
        """Connect to the chosen machine and wait for its connection, and pair on the one that gets through."""
        here, there = discovery.instance.encode(), chosen.instance.encode()
        attempts = _Attempts(chosen, self.port)
        with self._meeting.waiting((there, here)) as waiting:
            waiting.dialling.deadline = run.until_s
            with waiting.dialling:
                return await self._dial(run, attempts, (here, there))
            if waiting.pipe is not None:
                met = await self._meeting.answer(waiting, run.mine)
                return await self._go_on(run, waiting.pipe, met, ())
        raise attempts.error()

    async def _dial(self, run: _PairRun, attempts: _Attempts, instances: tuple[bytes, bytes]) -> object:
        """Connect to the chosen machine repeatedly, until its user has chosen this one."""
        advise_at_s = trio.current_time() + ADVISE_S
        while True:
            for address in attempts.chosen.addresses:
                try:
                    async with self.letting_in.dial_join(address) as pipe:
                        attempts.is_reached = True
                        met = await self._meeting.start(pipe, run.mine, instances)
                        return await self._go_on(run, pipe, met, (address,))
                except MeshError as error:
                    if self._meeting.revealed:
                        raise
                    attempts.note(error)
            if not attempts.is_reached and trio.current_time() >= advise_at_s:
                advise_at_s = math.inf
                text = f"{attempts.chosen.name} is not reached; if you chose this machine there, {attempts.advice()}"
                await run.call.note(text)
            await trio.sleep(AGAIN_S)

    async def _go_on(self, run: _PairRun, pipe: JoinPipe, met: KeyAgreement, addresses: tuple[str, ...]) -> object:
        """Compare the typed digits, then invite the other machine or join its mesh."""
        run.hide()
        call, mine = run.call, run.mine
        issues = is_issuer(mine, met.peer)
        await call.event(_digits(met, mine if issues else met.peer, issues=issues))

        async def read_typed(why: str) -> str:
            if why:
                await call.event({"kind": "again", "reason": why})
            return await _read_answer(call, "digits")

        async def on_right() -> None:
            await call.event({"kind": "right", "name": clean_name(met.peer.name)})

        await self._meeting.agree(pipe, met, read_typed, on_right)
        if issues:
            return await self._let_in(pipe, met)
        return await self._move_in(pipe, met, addresses)

    async def _let_in(self, pipe: JoinPipe, met: KeyAgreement) -> object:
        """Create an invite for the other machine, and serve its join on the same connection."""
        pairing, me = self.letting_in.pairing, self.letting_in.replica.me
        link, body = await pairing.mint(
            for_person=None, roles=ROLES, uses=1, ttl_s=LINK_TTL_S, addresses=self.letting_in.advertised()
        )
        failure: MeshError | None = None
        try:
            await pipe.send(met.seal_link(link))
            await pairing.serve(pipe)
        except MeshError as error:
            failure = error
        finally:
            with trio.CancelScope(shield=True):
                joined = await pairing.close(body.invite)
        if failure is not None and joined is not None:
            raise JoinUnfinished(
                f"{joined.name} disconnected during the join: it is a member, but may not know it",
                hint=(
                    "check on that machine, there: hivemesh machine list; if it has not joined, pair it again, "
                    "and remove its old entry with hivemesh machine remove"
                ),
            )
        if failure is not None or joined is None:
            raise failure or Unreachable("the other machine did not join")
        return {
            "role": "issuer",
            "mesh": base32(body.mesh),
            "node": base32(joined.node),
            "name": joined.name,
            "via": me.name,
            "owner": joined.owner_name,
            "roles": sorted(role_names(joined.roles)),
            "namesakes": self.letting_in.absent_namesakes(body.invite),
        }

    async def _move_in(self, pipe: JoinPipe, met: KeyAgreement, addresses: tuple[str, ...]) -> object:
        """Receive the invite, check that it is from the shown machine, and join on the same connection."""
        letting_in = self.letting_in
        invite = met.link_untrusted(await next_message(pipe))
        letting_in.check_may_leave(invite.mesh, leave=False)
        credentials, joined, _ = await join_over(
            pipe, invite, letting_in.replica.me.name, letting_in.read_clock, os.urandom
        )
        found = await letting_in.settle(credentials, joined, addresses or invite.addresses)
        return AfterReply({"role": "joiner", **found}, letting_in.reopen)


async def _look(discovery: Discovery, choice: NearbyMachines) -> None:
    """Search the LAN until cancelled."""
    while True:
        for sighting in reversed(await discovery.browse(BROWSE_S)):
            if sighting.instance != discovery.instance:
                await choice.offer(sighting)


async def _send_nearby(call: Call, discovery: Discovery, goes_on: Callable[[], bool]) -> None:
    """Send the announced names whenever they change; it only listens, so it adds no traffic."""
    sent = None
    while goes_on():
        seen = (one for one in discovery.current() if is_instance(one.instance) and one.instance != discovery.instance)
        names = sorted(one.pairing for one in seen if one.pairing)[:SHOWN_MAX]
        if names != sent:
            await call.event({"kind": "machine.pair.nearby", "machine.pair.nearby": [{"name": name} for name in names]})
            sent = names
        await trio.sleep(BROWSE_S)


async def _read_answer(call: Call, question: str) -> str:
    """Wait for the user's answer to a question; answers to other questions are ignored.

    Raises:
        Refused: The input has ended.
    """
    while True:
        word, _, answer = (await call.signals.receive()).partition(" ")
        if word == "end":
            raise Refused("the pairing was stopped on this machine", reason="given_up", hint=_ONCE_MORE)
        if word == question:
            return answer


def _digits(met: KeyAgreement, issuer: Introduction, *, issues: bool) -> dict[str, object]:
    return {
        "kind": "digits",
        "digits": met.shown,
        "name": clean_name(met.peer.name),
        "role": "issuer" if issues else "joiner",
        "via": clean_name(issuer.name),
        "owner": clean_name(issuer.owner_name, fallback="somebody"),
        "roles": sorted(role_names(ROLES)),
        "fingerprint": fingerprint_text(issuer.public_key),
        "mesh": base32(issuer.mesh),
        "seconds": int(DIGITS_S),
    }
