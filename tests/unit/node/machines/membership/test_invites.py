"""Tests of joining with a code on a LAN where any machine may answer."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.crypto import SigningKey
from mesh.base.errors import Unreachable
from mesh.discovery.discovery import Sighting
from mesh.join.pake import CodeIssuer
from mesh.join.short_code import read_code_untrusted, slot_payload, write_code
from mesh.link.connector import MAY_BE_DENIED
from mesh.records.invite import BadInvite, InviteBody, write_link
from node.machines.membership.invites import JOIN_TIMEOUT_S, TRIES_MAX, InviteHandlers
from tests.support.fakes.desk import refused
from tests.support.fakes.meshes import NOW

KEY = SigningKey(bytes(32))
CODE = write_code(slot_payload(7, 12_345), long=False)
LINK = "hmi_link"
CROWD = 20


class Answering:
    """A machine on the other end of a joiner's connection, one message at a time.

    Args:
        password: What it takes for the code's.
        last: What it says to the joiner's proof; None hangs up.
    """

    remote = "10.0.0.9:1"

    def __init__(self, lan: Lan, password: bytes, last: bytes | None) -> None:
        self._lan, self._password, self._last = lan, password, last
        self._answers: list[bytes | None] = []
        self._issuer: CodeIssuer | None = None

    async def send(self, message: bytes) -> None:
        await trio.lowlevel.checkpoint()
        if self._issuer is None:
            self._issuer = CodeIssuer(self._password, message, entropy=os.urandom)
            self._answers.append(self._issuer.reply)
            return
        self._lan.guesses += 1
        self._answers.append(self._issuer.link(LINK) if self._issuer.is_proved(message) else self._last)

    async def receive(self) -> bytes:
        await trio.lowlevel.checkpoint()
        answer = self._answers.pop(0)
        if answer is None:
            raise Unreachable("the connection ended")
        return answer


class Lan:
    """Machines that announce themselves; all but the last one guess."""

    instance, state = "a" * 16, ("on", "")

    def __init__(self, last: bytes | None, *, honest_at: int) -> None:
        self.guesses = 0
        self._last, self._honest_at = last, honest_at

    async def browse(self, timeout_s: float) -> list[Sighting]:
        await trio.lowlevel.checkpoint()
        return [Sighting(f"{n:016}", ((f"10.0.0.{n + 1}", 9847),), None, 0.0) for n in range(CROWD)]

    @asynccontextmanager
    async def dial(self, address: str) -> AsyncIterator[Any]:
        honest = address == f"10.0.0.{self._honest_at + 1}:9847"
        yield Answering(self, read_code_untrusted(CODE).password if honest else os.urandom(10), self._last)


async def opened(lan: Lan) -> object:
    """Look for the machine that made the code."""
    verbs: Any = SimpleNamespace(discovery=lan, dial_join=lan.dial)
    for name in ("_announcers", "_open_at"):
        setattr(verbs, name, getattr(InviteHandlers, name).__get__(verbs))

    async def event(said: object) -> None:
        await trio.lowlevel.checkpoint()

    call: Any = SimpleNamespace(text=lambda name, bytes_max: CODE, event=event)
    return await InviteHandlers.join_open(verbs, call)


@pytest.mark.parametrize("last", [None, b"junk", b"HC-wrong"], ids=["hangs up", "says junk", "says that it is wrong"])
async def test_a_crowd_that_answers_for_the_issuer_gets_three_guesses_in_all(last: bytes | None):
    """A proof of the code shows whoever gets it whether its guess was right, whatever it does then."""
    lan = Lan(last, honest_at=CROWD)
    with pytest.raises(BadInvite):
        await opened(lan)
    assert lan.guesses == TRIES_MAX


class Issuer:
    """A machine that can be reached after some seconds, by trio's clock."""

    def __init__(self, up_s: float) -> None:
        self._up_s = trio.current_time() + up_s
        self.notes: list[str] = []

    @asynccontextmanager
    async def dial(self, address: str) -> AsyncIterator[Any]:
        await trio.lowlevel.checkpoint()
        assert address == "10.0.0.9:9847"
        if trio.current_time() < self._up_s:
            raise Unreachable(f"{address}: connection refused")
        yield self

    async def send(self, message: bytes) -> None:
        await trio.lowlevel.checkpoint()

    async def receive(self) -> bytes:
        await trio.lowlevel.checkpoint()
        return b"HJ-used"

    async def join(self, *earlier: str) -> object:
        """Join by a link whose last address is this machine's, while discovery is off."""
        body = InviteBody(
            1,
            bytes(16),
            KEY.public,
            bytes(16),
            bytes(16),
            2,
            1,
            NOW.wall_ms // 1000 + 600,
            True,
            "ana",
            (*earlier, "10.0.0.9:9847"),
        )
        invite = write_link(KEY, body)
        me = SimpleNamespace(name="mini", state="live")
        replica: Any = SimpleNamespace(me=me, members=list)
        verbs = InviteHandlers(b"other", replica, None, None, tuple, lambda: 0, lambda: NOW, self.dial, *[None] * 6)  # type: ignore[arg-type]

        async def note(text: str) -> None:
            await trio.lowlevel.checkpoint()
            self.notes.append(text)

        call: Any = SimpleNamespace(
            text=lambda name, bytes_max: invite,
            optional_text=lambda name, bytes_max: None,
            flag=lambda name: False,
            note=note,
        )
        return await verbs.join(call)


async def test_join_tries_for_a_while_to_reach_a_machine_that_is_down(autojump_clock: trio.testing.MockClock) -> None:
    issuer = Issuer(JOIN_TIMEOUT_S - 5)
    with pytest.raises(BadInvite, match="used already"):
        await issuer.join()
    assert issuer.notes == ["the inviting machine does not answer yet; trying for up to 45 s"]
    with pytest.raises(Unreachable, match="connection refused") as failed:
        await Issuer(2 * JOIN_TIMEOUT_S).join()
    assert "hivemesh config set advertise HOST:PORT" in failed.value.hint
    assert "an admin machine that this one can reach" in failed.value.hint


async def test_join_passes_a_silent_address_and_talks_at_one_at_a_time(autojump_clock: trio.testing.MockClock) -> None:
    hellos = []

    class Slow(Issuer):
        @asynccontextmanager
        async def dial(self, address: str) -> AsyncIterator[Any]:
            if address == "silent:1":
                await trio.sleep_forever()
            yield self

        async def send(self, message: bytes) -> None:
            hellos.append(message)
            await trio.sleep(10)

    with pytest.raises(BadInvite, match="used already"):
        await Slow(0).join("silent:1", "slow:1")
    assert len(hellos) == 1


async def test_the_issuer_is_found_behind_one_that_guesses():
    lan = Lan(None, honest_at=1)
    assert await opened(lan) == {"link": LINK, "address": "10.0.0.2:9847"}


async def test_join_explains_a_connection_that_macos_may_have_denied(autojump_clock: trio.testing.MockClock) -> None:
    class Denied(Issuer):
        @asynccontextmanager
        async def dial(self, address: str) -> AsyncIterator[Any]:
            await trio.lowlevel.checkpoint()
            raise Unreachable(f"{address}: macOS denies access", reason=MAY_BE_DENIED)
            yield

    with pytest.raises(Unreachable, match="macOS denies") as failed:
        await Denied(0).join()
    assert "Local Network" in failed.value.hint


async def test_a_code_without_an_address_is_refused_while_discovery_is_off():
    with refused("no_discovery"):
        await InviteHandlers._announcers(SimpleNamespace(discovery=None))


def test_a_member_joins_its_mesh_again_only_after_its_membership_has_ended():
    replica = SimpleNamespace(me=SimpleNamespace(state="live"), members=list)
    handlers = InviteHandlers(b"mesh", replica, None, None, tuple, int, *[None] * 8)
    handlers.check_may_leave(b"other", leave=False)
    with refused("member"):
        handlers.check_may_leave(b"mesh", leave=True)
    for replica.me.state in ("expelled", "expired"):
        handlers.check_may_leave(b"mesh", leave=False)
