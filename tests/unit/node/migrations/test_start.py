"""The migrations of a start widen no consent."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from mesh.base.names import NodeId, base32
from node.base.config.decided import Decided, open_decided
from node.base.config.live import LiveSettings
from node.base.config.settings import load_settings
from node.base.home.files import NODE_KEY
from node.base.home.paths import find_home
from node.base.peers.rights import BY_TRUST, SHARED_RIGHTS
from node.machines.managed import ENDED, MANAGED_NOTE
from node.migrations import rights
from node.migrations.start import migrate_home
from node.tasks.feature import REF_STORES
from tests.support.fakes.trees import write

ME, ADMIN, ASKED, LATER = (NodeId(letter * 16) for letter in (b"m", b"a", b"q", b"l"))
JOINED_S = 1_000


class OldNode:
    """The parts of a node that the migrations use. ADMIN and ASKED were there when it joined."""

    def __init__(self, folder: Path) -> None:
        self.home = find_home(str(folder), {})
        write(folder, {NODE_KEY: ""})
        os.utime(folder / NODE_KEY, (JOINED_S, JOINED_S))
        self.databases = {"mesh.db": SimpleNamespace(reader=None), "sessions.db": AsyncMock()}
        since_s = {ME: JOINED_S, ADMIN: 1, ASKED: 1, LATER: JOINED_S + 1}
        self.certificates = {
            key: SimpleNamespace(not_before_s=at_s, invite=b"invite", issuer=ADMIN) for key, at_s in since_s.items()
        }
        members_now = SimpleNamespace(certificates=self.certificates)
        self.replica = SimpleNamespace(me=SimpleNamespace(node=ME), members_now=members_now)
        self.services: dict[object, object] = {}
        self.give = self.services.__setitem__

    async def start(self, settings: str = "", edited_s: int = JOINED_S + 1) -> None:
        self.home.config_file.write_text(settings)
        os.utime(self.home.config_file, (edited_s, edited_s))
        self.live = LiveSettings(self.home, load_settings(self.home, {}), {}, lambda *_: None)
        self.live.own_keys = lambda: [ADMIN, ASKED, LATER]
        roles = {ADMIN: {"admin"}, LATER: {"member"}}
        self.live.members = lambda: [SimpleNamespace(node=key, mine=True, roles=one) for key, one in roles.items()]
        await migrate_home(self)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> OldNode:
    monkeypatch.setattr(rights.former_meshes, "load", lambda *_: ())
    return OldNode(tmp_path)


async def test_only_the_fleet_that_was_joined_is_trusted_and_only_once(node: OldNode):
    open_decided(node.home.gate_dir).write(Decided(frozenset({base32(ASKED)})), durable=False)
    await node.start()
    trusted = {base32(ADMIN): list(BY_TRUST), base32(ASKED): list(SHARED_RIGHTS)}
    assert open_decided(node.home.gate_dir).state.trusted == trusted
    node.live.decided.write(Decided(trusted={}), durable=False)
    await node.start()
    assert node.live.decided.state.trusted == {}


async def test_nobody_is_trusted_after_damage_to_the_answers(node: OldNode):
    write(Path(node.home.gate_dir), {"decided.json": "damaged"})
    await node.start()
    assert node.live.decided.state.trusted == {}


async def test_a_founder_trusts_nobody_unasked_and_a_trial_stores_nothing(node: OldNode, monkeypatch):
    monkeypatch.setattr(rights, "IS_TRIAL", True)
    node.certificates[ME].invite = None
    await node.start()
    assert node.live.decided.state.trusted == {}
    assert open_decided(node.home.gate_dir).state == Decided()


async def test_a_machine_that_an_earlier_version_has_listed_is_no_approver(node: OldNode):
    await node.start(f'answer_from = ["{base32(ADMIN)}", "{base32(LATER)}"]')
    assert node.live.approvers() == {ADMIN}


@pytest.mark.parametrize(
    ("settings", "edited_s", "membership"),
    [("", JOINED_S + 1, ""), ("", JOINED_S - 1, ENDED), ('runs = "ask"', JOINED_S + 1, ENDED)],
)
async def test_managed_ends_if_it_may_be_from_an_earlier_fleet(node, monkeypatch, settings, edited_s, membership):
    await node.start()
    os.unlink(node.services[MANAGED_NOTE].path)
    monkeypatch.setattr(rights, "IS_TRIAL", True)
    await node.start(f"managed = true\n{settings}", edited_s)
    assert node.services[MANAGED_NOTE].state.membership == membership
    assert node.services[MANAGED_NOTE].state.is_doubtful == (membership == ENDED), "a guess is told"


async def test_managed_ends_if_this_machine_has_left_a_fleet(node: OldNode, monkeypatch):
    await node.start()
    os.unlink(node.services[MANAGED_NOTE].path)
    monkeypatch.setattr(rights.former_meshes, "load", lambda *_: [SimpleNamespace(record=SimpleNamespace(version=1))])
    await node.start("managed = true")
    assert node.services[MANAGED_NOTE].state.membership == ENDED


async def test_managed_from_before_this_machine_left_a_fleet_ends_without_a_warning(node: OldNode, monkeypatch):
    await node.start()
    os.unlink(node.services[MANAGED_NOTE].path)
    monkeypatch.setattr(rights.former_meshes, "load", lambda *_: [SimpleNamespace(record=SimpleNamespace(version=1))])
    monkeypatch.setattr(rights, "version_ms", lambda _: (JOINED_S + 2) * 1000)
    await node.start("managed = true", JOINED_S + 1)
    note = node.services[MANAGED_NOTE].state
    assert (note.membership, note.is_doubtful) == (ENDED, False)


async def test_a_home_that_may_be_one_of_several_takes_only_its_own_refs(node: OldNode):
    await node.start()
    assert node.services[REF_STORES].take_over.keywords == {"home": node.home}
