"""The table of channel purposes is complete, and decides before any handler does."""

from __future__ import annotations

import itertools
import re

import pytest
import trio

from mesh.base.errors import Unreachable
from mesh.base.ports import NOT_SERVED, Member
from mesh.records.kinds import ROLES_ALL, Role, role_names
from node.messages.purposes import PURPOSES, refusal
from tests.fakes.overlays import founder, open_machine, until
from tests.process.nodes import ROOT

FOR_OTHER_PEOPLE = {20, 32, 64, 65, 66, 67, 92, 94, 97, 122}
"""Circuits, new keys, tasks, about which the worker's policy decides, and projects, about which the shares do."""
OF_ANY_ROLE = {245}
OF_VIEWERS = OF_ANY_ROLE | {100, 102, 215, 220, 230, 240, 252}
OF_MEMBERS = OF_VIEWERS | {110, 140, 160, 170, 180, 190, 200, 250, 251, 253, 254, 255, 256, 257, 260}
OF_ROLE = {"relay": OF_ANY_ROLE, "worker": OF_ANY_ROLE, "viewer": OF_VIEWERS, "member": OF_MEMBERS, "admin": OF_ANY_ROLE | {34}}


def test_next_20_every_purpose_in_the_code_has_a_row():
    sources = (path.read_text() for package in ("mesh", "node", "hive", "query") for path in (ROOT / package).rglob("*.py"))
    assert {int(number) for text in sources for number in re.findall(r"^\w*PURPOSE\w* = (\d+)$", text, re.M)} == set(PURPOSES)


def test_next_20_all_purposes_roles_and_owners():
    for roles, mine, state in itertools.product(range(ROLES_ALL + 1), (True, False), ("live", "expelled")):
        names = frozenset(role_names(Role(roles)))
        opener = Member(bytes(16), bytes(32), "mini", bytes(16), "ana", mine, names, state, None, True, (), None)
        own = OF_ANY_ROLE.union(*(OF_ROLE[name] for name in names)) if mine and state == "live" else set()
        assert {purpose for purpose in range(512) if not refusal(purpose, opener)} == FOR_OTHER_PEOPLE | own
    assert {purpose for purpose in range(512) if not refusal(purpose, None)} == FOR_OTHER_PEOPLE


async def test_next_20_a_handler_never_sees_a_channel_that_the_table_refuses(tmp_path):
    async with (
        open_machine(tmp_path / "ana", founder(), refusal=refusal) as ana,
        open_machine(tmp_path / "ben", await ana.invited("ben", for_person="ben")) as ben,
    ):
        await until(lambda: ana.linked(ben) and ben.linked(ana))
        careless = ana.overlay.incoming(range(512))
        with trio.fail_after(30):
            for purpose in (*PURPOSES.keys() - FOR_OTHER_PEOPLE, 511):
                channel = await ben.overlay.open_channel(ana.id, purpose, b"hello")
                with pytest.raises(Unreachable, match="same owner" if purpose in PURPOSES else NOT_SERVED):
                    await channel.receive()
            await ben.overlay.open_channel(ana.id, 64, b"hello")
            assert (await careless.receive()).purpose == 64
