"""Handlers of ``invite`` and ``join``."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, replace
from itertools import count
from typing import TYPE_CHECKING

import trio

from mesh.base.clock import Now, rfc3339
from mesh.base.errors import NOT_FOUND, MeshError, OurFault, Refused, Unreachable, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import MeshId, base32, clean_name
from mesh.base.quantities import parse_duration_s
from mesh.join.client import JoinUnfinished, join_over
from mesh.join.code_store import open_code
from mesh.join.confirm import ASSENT_S
from mesh.join.invite_issuer import InviteIssuer
from mesh.join.pipe import JoinPipe
from mesh.join.protocol import Joined
from mesh.join.short_code import Code, read_code_untrusted
from mesh.link.http_proxy import Blocked
from mesh.link.transport import NotAdmitted, WebServerAnswer
from mesh.records.invite import (
    ADDRESSES_MAX,
    LIFE_S_MAX,
    LIFE_S_MIN,
    TTL_S_MAX,
    USES_MAX,
    BadInvite,
    InviteBody,
    OpenInvite,
    read_link_untrusted,
)
from mesh.records.kinds import Role, role_names, roles_named
from mesh.replica.join_credentials import JoinCredentials
from mesh.replica.replica import Replica
from node.base.operations.call import AfterReply, Call
from node.base.peers.machine_names import may_replace
from node.machines.diagnosis import denial_hint
from node.machines.membership.forwarders import Forwarders
from node.machines.trust import TrustHandlers

if TYPE_CHECKING:
    from mesh.discovery.discovery import Discovery

REMOVED = "this machine was removed from its fleet"
JOIN_TIMEOUT_S = 45.0
"""Longest search of `join` for the inviting machine; then the machine counts as unreachable (exit code 4)."""
CLOCK_TOLERANCE_S = 300
LOOKS_MAX = 6
"""Searches on the LAN for the machine that created a code."""
RETRY_S = 2.0
"""Seconds between two attempts to reach the inviting machine at a known address."""
STAGGER_S = 1.0
"""Time after which `join` also tries the next address, since a private one never answers from another network."""
REFUSED_LOOKS_MAX = 2
"""Searches after which a machine that refuses the invite is not asked again: it may be busy, or have moved on the LAN.
"""
BROWSE_S = 3.0
"""Duration of one search on the LAN."""
TRIES_MAX = 3
"""Machines that may fail to prove that they know a code; then `join` stops, because each of them could be a stranger
that guesses it.
"""
_TRIED = ("wrong", "burned", "not_proved", "hung_up")

DialJoin = Callable[[str], AbstractAsyncContextManager[JoinPipe]]
"""Connects to an address's ``/join`` for the time of a block."""


@dataclass(frozen=True, slots=True)
class InviteHandlers:
    """Handlers of ``invite`` and ``join``.

    Attributes:
        mesh: The mesh of this machine.
        advertised: Returns this machine's announced addresses, ``host:port``.
        busy: Counts the unfinished tasks that this machine requested or runs.
        move: Stores a new identity, which is used after ``reopen``, and notifies the members of the old mesh.
        reopen: Restarts the parts of the node within the process.
        hide_grants: Encrypts the names in this machine's grant records, once another person is invited.
        skip_rules: Stores the ids of the rules for all machines that this one is not to take.
    """

    mesh: MeshId
    replica: Replica
    pairing: InviteIssuer
    discovery: Discovery | None
    advertised: Callable[[], tuple[str, ...]]
    busy: Callable[[], int]
    read_clock: Callable[[], Now]
    dial_join: DialJoin
    move: Callable[[JoinCredentials], Awaitable[int]]
    reopen: Callable[[], None]
    hide_grants: Callable[[], Awaitable[None]]
    forwarders: Forwarders
    trust: TrustHandlers
    skip_rules: Callable[[Collection[bytes]], Awaitable[None]] | None

    async def invite(self, call: Call) -> object:
        """Create an invite; returns its link, and a code or phrase if requested."""
        person = call.optional_text("for", bytes_max=63)
        words = [w for text in call.texts("roles", count_max=8) for w in text.replace(",", " ").split()]
        roles = roles_named([word for word in words if word != "admin"] or ["member", "worker", "relay"])
        if roles is None or roles & Role.ADMIN:
            raise Usage(
                "an invite can have the roles viewer, member, worker and relay",
                hint="to make a member an admin: hivemesh machine key promote MACHINE",
            )
        if roles & Role.MEMBER:
            roles |= Role.RELAY
        if call.flag("trust") and (person is not None or not roles & Role.MEMBER):
            raise Usage("--trust is for machines of your own with the role member", hint="leave out --trust")
        ttl_s = parse_duration_s(call.optional_text("ttl", bytes_max=16) or "24h")
        if ttl_s > TTL_S_MAX:
            raise Usage("an invite is valid for at most 30 days", hint="choose a shorter --expires")
        ephemeral = call.optional_text("ephemeral", bytes_max=16)
        life_s = None if ephemeral is None else parse_duration_s(ephemeral)
        if life_s is not None and not LIFE_S_MIN <= life_s <= LIFE_S_MAX:
            raise Usage(
                "a temporary membership lasts from 1 minute to 7 days",
                hint="choose another --ephemeral, or leave it out",
            )
        uses = call.optional_integer("uses", low=1, high=USES_MAX) or 1
        coded = call.flag("code") or call.flag("words")
        if coded and uses > 1:
            raise Usage("a code or a phrase is for one machine", hint="leave out --uses, or use the link")
        if call.flag("approve") and not coded:
            raise Usage(
                "a link needs no approval: anyone who has it can join", hint="use --approve with --code or --words"
            )
        address = self._code_address() if coded else None
        own = () if call.flag("no_addresses") else self.advertised()
        room = 0 if coded or call.flag("no_addresses") else max(1, ADDRESSES_MAX - len(own))
        forwarders = await self.forwarders.choose(room) if room else {}
        link, body = await self.pairing.mint(
            for_person=None if person is None else clean_name(person, fallback="somebody"),
            roles=roles,
            uses=uses,
            ttl_s=ttl_s,
            addresses=(*own[: ADDRESSES_MAX - len(forwarders)], *forwarders),
            life_s=life_s,
            asks=call.flag("approve"),
        )
        if call.flag("trust"):
            await self.trust.answers.trust(body.invite)
        if forwarders:
            await self.forwarders.announce()
        if not body.mine:
            await self.hide_grants()
        minted = await self.pairing.codes.mint(link, body.invite, address) if coded else None
        await self._warn(call, body, admin="admin" in words)
        return {
            "id": base32(body.invite),
            "link": link,
            "expires_at": rfc3339(body.expires_s * 1000),
            "code": minted.code if minted and call.flag("code") else None,
            "words": minted.words if minted and call.flag("words") else None,
            "code_expires_at": rfc3339(minted.expires_s * 1000) if minted else None,
            "uses": body.uses,
            "roles": sorted(role_names(Role(body.roles))),
            "owner": body.owner_name,
            "addresses": list(body.addresses),
            "forwarders": [{"name": name, "address": address} for address, name in forwarders.items()],
            "ephemeral_s": body.life_s,
            "asks": call.flag("approve"),
            "own_member": body.mine and bool(roles & Role.MEMBER),
        }

    async def _warn(self, call: Call, invite: InviteBody, *, admin: bool) -> None:
        """Name the rights that an invite gives, and what it does not do although its options suggest it."""
        if invite.mine and invite.roles & Role.MEMBER:
            text = self.trust.describe_new(is_ephemeral=invite.life_s is not None, is_trusted=call.flag("trust"))
            await call.note(text)
        if admin:
            text = (
                "an invite can leak, so the machine joins without the role admin; once it has joined: "
                "hivemesh machine key promote MACHINE"
            )
            await call.warn(text)
        name = invite.owner_name
        known = next(
            (
                m
                for m in (self.replica.me, *self.replica.members())
                if m.is_in and m.owner_name.casefold() == name.casefold()
            ),
            None,
        )
        if known is not None and not invite.mine:
            instead = (
                "for a machine of your own, leave out --for"
                if known.mine
                else f"{name} can add machines after: hivemesh machine key promote {known.name}"
            )
            text = (
                f"this invite makes a second person called {name}, who has none of the rights and sessions of the "
                f"first; {instead}"
            )
            await call.warn(text)

    def _code_address(self) -> tuple[str, int] | None:
        """Return the IPv4 address that a code must contain; None if the joining machine can find this one on the LAN.

        Raises:
            Refused: An address is needed, and this machine has no IPv4 address.
        """
        if self.discovery is not None and self.discovery.state[0] == "on":
            return None
        for text in self.advertised():
            host, _, port = text.rpartition(":")
            if host.count(".") == 3 and host.replace(".", "").isdigit():
                return host, int(port)
        raise Refused(
            "a code needs discovery, or an IPv4 address of this machine",
            reason="no_address",
            hint="use the link that `hivemesh invite` prints",
        )

    async def invite_state(self, call: Call) -> object:
        """Return the state of an invite and its code."""
        wanted = call.text("id", bytes_max=64)
        invite = self.pairing.find(wanted)
        if invite is None:
            raise Usage("this machine has created no such invite", hint="create one: hivemesh invite")
        code = self.pairing.codes.state(invite.body.invite)
        asked = self.pairing.assent.asked(invite.body.invite)
        expired = self.read_clock().wall_s > invite.body.expires_s
        word = "used" if invite.uses_left < 1 else "expired" if expired else "open"
        return {
            "id": wanted,
            "state": code.word if code is not None else word,
            "tries_left": None if code is None else code.tries_left,
            "uses_left": invite.uses_left,
            "joined": self._joined(invite.body.invite),
            "namesakes": self.absent_namesakes(invite.body.invite),
            "asks": None
            if asked is None
            else {"name": asked.name, "address": asked.remote, "fingerprint": asked.fingerprint},
        }

    async def invite_list(self, call: Call) -> object:
        """List the invites of this machine that can still be used."""
        return [self._open_json(invite) for invite in self.pairing.open()]

    async def invite_revoke(self, call: Call) -> object:
        """Revoke an invite that the caller names by the start of its id, so that no further machine can
        join with it.
        """
        text = call.text("id", bytes_max=64).strip().lower()
        found = find_by_id("open invites", text, self.pairing.open(), lambda invite: base32(invite.body.invite))
        if not found:
            raise Usage(
                f"no open invite begins with {text[:40]!r}", reason=NOT_FOUND, hint="list them: hivemesh invite list"
            )
        await self.pairing.close(found[0].body.invite)
        return self._open_json(found[0])

    def _open_json(self, invite: OpenInvite) -> dict[str, object]:
        body = invite.body
        return {
            "id": base32(body.invite),
            "owner": body.owner_name,
            "roles": sorted(role_names(Role(body.roles))),
            "uses": body.uses,
            "uses_left": invite.uses_left,
            "expires_at": rfc3339(body.expires_s * 1000),
            "joined": self._joined(body.invite),
        }

    def _joined(self, invite: bytes) -> list[str]:
        """List the names of the machines that joined with an invite."""
        return [c.name for c in self.replica.members_now.certificates.values() if c.invite == invite]

    def absent_namesakes(self, invite: bytes) -> list[dict[str, object]]:
        """List the own machines that those which joined with an invite may replace."""
        members = self.replica.members()
        joined = [m for m in members if self.replica.members_now.certificates[m.node].invite == invite]
        return [
            {"node": base32(older.node), "name": older.name, "last_seen": rfc3339(older.last_seen_ms)}
            for older in members
            if any(may_replace(new, older) for new in joined)
        ]

    async def invite_answer(self, call: Call) -> object:
        """Approve or reject a machine that waits to join."""
        invite = self.pairing.find(call.text("id", bytes_max=64))
        fingerprint, allow = call.text("fingerprint", bytes_max=64), call.flag("allow")
        return {
            "counted": invite is not None and self.pairing.assent.answer(invite.body.invite, fingerprint, allow=allow)
        }

    async def join_open(self, call: Call) -> object:
        """Fetch the link for a code or phrase; returns it with the address of the inviting machine."""
        code = read_code_untrusted(call.text("code", bytes_max=4096))
        failures: list[MeshError] = []
        tried: set[str] = set()
        with trio.move_on_after(JOIN_TIMEOUT_S):
            for look in count() if code.address else range(LOOKS_MAX):
                if code.address and look:
                    if not isinstance(failures[-1], Unreachable):
                        break
                    await trio.sleep(RETRY_S)
                for addresses in [[code.address]] if code.address else await self._announcers():
                    if not code.address and not tried.isdisjoint(addresses):
                        continue
                    tried.update(addresses)
                    found = await self._open_at(addresses, code, failures)
                    if found is not None:
                        return {"link": found[0], "address": found[1]}
                    if (
                        sum(failure.reason in _TRIED for failure in failures if isinstance(failure, BadInvite))
                        >= TRIES_MAX
                    ):
                        raise _code_failure(failures, code)
        raise _code_failure(failures, code)

    async def _announcers(self) -> list[list[str]]:
        """Return the addresses of each machine that announces itself on the LAN."""
        if self.discovery is None:
            raise Refused(
                "discovery is off on this machine, and the code contains no address",
                reason="no_discovery",
                hint="use the invite link",
            )
        sightings = await self.discovery.browse(BROWSE_S)
        return [sighting.endpoints for sighting in sightings]

    async def _open_at(self, addresses: list[str], code: Code, failures: list[MeshError]) -> tuple[str, str] | None:
        """Ask one machine at the first address that answers; a wrong code uses one of the code's three attempts."""
        for address in addresses:
            try:
                async with self.dial_join(address) as pipe:
                    return await open_code(pipe, code, os.urandom), address
            except BadInvite as failure:
                failures.append(failure)
                return None
            except MeshError as failure:
                failures.append(failure)
        return None

    async def join(self, call: Call) -> object:
        """Move this machine into the mesh of an invite."""
        invite = read_link_untrusted(call.text("invite", bytes_max=65_536))
        self.check_may_leave(invite.mesh, leave=call.flag("leave_current"))
        now_s = self.read_clock().wall_s
        if now_s > invite.expires_s + CLOCK_TOLERANCE_S:
            at = rfc3339(invite.expires_s * 1000)
            await call.note(f"by this machine's clock the invite expired at {at}; trying it anyway")
        name = self.replica.me.name
        known = call.optional_text("address", bytes_max=280)
        own = [*([known] if known else []), *invite.addresses]
        failures: dict[str, MeshError] = {}
        with trio.move_on_after(JOIN_TIMEOUT_S) as limit:

            async def on_wait(fingerprint: str) -> None:
                limit.deadline += ASSENT_S
                text = (
                    f"waiting for the approval on the other machine; this machine is shown there as {name} with the "
                    f"key {fingerprint}"
                )
                await call.note(text)

            for look in count():
                refused = any(isinstance(failures.get(address), Refused) for address in own)
                if (refused and look > REFUSED_LOOKS_MAX) or (look and not own and self.discovery is None):
                    break
                if look == 1 and not refused:
                    state = "does not answer yet" if own else "has to be found on the LAN"
                    await call.note(f"the inviting machine {state}; trying for up to {JOIN_TIMEOUT_S:.0f} s")
                found = await self._announced() if look else []
                addresses = dict.fromkeys([*own, *(address for address in found if address not in failures)])
                if reply := await self._join_at_any(addresses, invite, name, on_wait, failures):
                    return reply
        raise _join_failure([failures[address] for address in own if address in failures], invite)

    def obstacles(self) -> str:
        """Describe what prevents this machine from joining another mesh; empty if nothing does."""
        others = [m for m in self.replica.members() if m.is_in]
        if others:
            return "1 other machine" if len(others) == 1 else f"{len(others)} other machines"
        return "tasks that are not finished" if self.busy() else ""

    def check_may_leave(self, mesh: bytes, *, leave: bool) -> None:
        """Check that this machine may join a mesh.

        Args:
            mesh: The mesh to join.
            leave: Leave the present mesh even if it has other members, or tasks are unfinished.

        Raises:
            Refused: The present mesh prevents it, or this machine is already a member.
        """
        if mesh == self.mesh and self.replica.me.state not in ("expelled", "expired"):
            raise Refused(
                "this machine is already a member of that mesh",
                reason="member",
                hint="list the machines: hivemesh machine list",
            )
        what = self.obstacles()
        if what and not leave:
            why = REMOVED if self.replica.me.state == "expelled" else f"this machine is in a mesh with {what}"
            raise Refused(why, reason="in_a_mesh", hint="to leave it, add --leave-current; a code works only once")

    async def _announced(self) -> list[str]:
        """Return the addresses of all machines that announce themselves on the LAN; without discovery, only wait for
        the next attempt.
        """
        if self.discovery is None:
            await trio.sleep(RETRY_S)
            return []
        sightings = await self.discovery.browse(BROWSE_S)
        return [address for sighting in sightings for address in sighting.endpoints]

    async def _join_at_any(
        self,
        addresses: Iterable[str],
        invite: InviteBody,
        name: str,
        on_wait: Callable[[str], Awaitable[None]],
        failures: dict[str, MeshError],
    ) -> AfterReply | None:
        """Join at the first address that works, and add the errors of the others to ``failures``."""
        done: list[tuple[JoinCredentials, Joined, tuple[str]]] = []
        final: list[MeshError] = []
        # Two conversations at a time could spend two uses of the invite.
        turn = trio.Lock()

        async def attempt(address: str, failed: trio.Event) -> None:
            try:
                async with self.dial_join(address) as pipe, turn:
                    try:
                        credentials, joined, _ = await join_over(
                            pipe, invite, name, self.read_clock, os.urandom, on_wait
                        )
                        done.append((credentials, joined, (address,)))
                    except (BadInvite, JoinUnfinished) as error:
                        final.append(error)  # No other address would give another answer.
                    nursery.cancel_scope.cancel()
            except MeshError as error:
                failures[address] = error
                failed.set()

        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(attempt, address, failed := trio.Event())
                with trio.move_on_after(STAGGER_S):
                    await failed.wait()
        if final:
            raise final[0]
        return AfterReply(await self.settle(*done[0]), self.reopen) if done else None

    async def settle(
        self, credentials: JoinCredentials, joined: Joined, addresses: tuple[str, ...]
    ) -> dict[str, object]:
        """Store this machine's identity in the new mesh, which is used after :attr:`reopen`.

        Args:
            credentials: The keys and records of the new identity.
            joined: The certificate, and the machine that issued it.
            addresses: Addresses of the machine through which this one joined, ``host:port``.

        Returns:
            The result of ``join``, as in JSON.
        """
        own, issuer = joined.certified, joined.issuer
        credentials = replace(credentials, addresses=tuple((joined.reached, address) for address in addresses))
        if own.owner == issuer.owner and self.skip_rules is not None:
            await self.skip_rules(joined.ended_rules)
        await self.move(credentials)
        with suppress(OurFault):  # It has joined; the others must ask then.
            await self.trust.trust_fleet((issuer.node, *joined.trusted) if own.owner == issuer.owner else ())
        return {
            "mesh": base32(joined.mesh),
            "node": base32(own.node),
            "name": own.name,
            "via": issuer.name,
            "owner": own.owner_name,
            "roles": sorted(role_names(own.roles)),
        }


def _code_failure(failures: list[MeshError], code: Code) -> MeshError:
    """Choose the error to report: first that of a machine with an open code, then that no code is open, then that no
    machine answered.
    """
    refusals = sorted((f for f in failures if isinstance(f, BadInvite)), key=lambda f: f.reason == "no_open_code")
    if refusals:
        return refusals[0]
    where = code.address or "this LAN"
    if any(isinstance(failure, Refused) for failure in failures):
        return BadInvite(
            f"no code is open at {where}: it was used, has expired, was blocked after wrong attempts, "
            "or belongs to another machine",
            reason="no_open_code",
            hint="create a new one on the inviting machine, there: hivemesh invite --code",
        )
    detail = f" ({failures[-1].message})" if failures else ""
    return Unreachable(
        f"the machine that created this code was not found at {where}{detail}",
        hint=denial_hint(*failures)
        or (
            "check that hivemesh runs there, and try again; the code is still valid. "
            "Across networks use the invite link"
        ),
    )


def _join_failure(failures: list[MeshError], invite: InviteBody) -> MeshError:
    """Choose the error to report from those at the invite's own addresses; errors of other machines on the LAN do not
    matter.
    """
    refusals = [error for error in failures if isinstance(error, Refused) and not isinstance(error, WebServerAnswer)]
    if refusals:
        # A forwarder that has restarted knows no invite until the inviting machine is back.
        is_silent = any(isinstance(error, Unreachable) for error in failures)
        first = "check that the inviting machine is online and " if is_silent else ""
        last = next(
            (f". If that fails too: {one.hint}" for one in refusals if isinstance(one, NotAdmitted) and one.hint), ""
        )
        return BadInvite(
            "the other machine does not accept this invite: it was used, has expired or belongs to another machine, "
            "or too many machines are joining now",
            reason="no_open_invite",
            hint=f"{first}try again, or create a new one on the inviting machine, there: hivemesh invite{last}",
        )
    for error in failures:
        if isinstance(error, Blocked | Refused):
            return Unreachable(
                f"the machine that created this invite was not reached: {error.message}", hint=error.hint
            )
    where = ", ".join(invite.addresses) or "the LAN"
    detail = f" ({failures[-1].message})" if failures else ""
    return Unreachable(
        f"the machine that created this invite was not reached at {where}{detail}",
        hint=denial_hint(*failures)
        or "check that hivemesh runs there, and try again; the invite was not used. "
        "Across networks, invite again once the fleet has a machine with a public address, "
        "or on an admin machine that this one can reach; "
        "or give the inviting machine a reachable address, restart its node and invite again, there: "
        "hivemesh config set advertise HOST:PORT",
    )
